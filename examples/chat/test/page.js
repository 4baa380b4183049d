// What a user does on the page.

export const PNG =
  "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8BQDwAEhQGAhKmMIQAAAABJRU5ErkJggg==";

export async function logIn(page, url, user, password = "correct horse") {
  await page.goto(url);
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

export async function send(page, text) {
  await page.getByLabel("Message").fill(text);
  await page.getByRole("button", { name: "Send" }).click();
}

/** Waits until the last answer has exactly this text. */
export function shows(page, text, { busy }) {
  const answer = page.locator(`.answer:last-of-type[aria-busy=${busy}]`);
  return answer.getByText(text, { exact: true }).waitFor();
}

/** Types a name into a field, and submits it. */
export async function enter(page, label, name) {
  await page.getByLabel(label).fill(name);
  await page.getByLabel(label).press("Enter");
}

export function press(page, name) {
  return page.getByRole("button", { name }).click();
}
