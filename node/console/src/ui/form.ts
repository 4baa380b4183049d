// Reads the fields of a form.

/** Returns the texts of a submitted form by their names, and keeps the browser from sending it. */
export function fields(event: SubmitEvent): Record<string, string | undefined> {
  event.preventDefault();
  const form = new FormData(event.currentTarget as HTMLFormElement);
  return Object.fromEntries(form) as Record<string, string>;
}
