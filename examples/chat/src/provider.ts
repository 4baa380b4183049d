// The settings of the model's provider, from the environment.

export const { OPENAI_BASE_URL: baseURL, OPENAI_API_KEY: apiKey } = process.env;

/** The name of the model, or null if there is none. */
export const model = baseURL ? process.env.OPENAI_MODEL || "default" : null;
