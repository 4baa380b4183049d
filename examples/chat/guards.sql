-- Guards that are off by default. You can run this file again.

-- A worker runs 8 handlers at once. One user's questions get at most 4 of all workers' handlers.
ALTER CONSUMER GROUP 'agent' ON chat.questions WITH (max_in_flight_per_user = 4);

-- The rest is for rooms.sql.
ALTER CONSUMER GROUP 'agent' ON chat.mentions WITH (max_in_flight_per_user = 4);
