-- Guards that are off by default. You can run this file again.

-- A subscription needs no entry in the allow list, so users could follow every new SHARED table.
-- With this, they read only those that you grant them.
ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM PUBLIC;

-- A worker runs 8 handlers at once. One user's questions get at most 4 of all workers' handlers.
ALTER CONSUMER GROUP 'agent' ON chat.questions WITH (max_in_flight_per_user = 4);

-- The rest is for rooms.sql.
ALTER CONSUMER GROUP 'agent' ON chat.mentions WITH (max_in_flight_per_user = 4);
