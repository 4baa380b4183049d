-- The worker's account has no password. It logs in with an API key, which `duet dev` creates.
CREATE USER IF NOT EXISTS agent ROLE service;
