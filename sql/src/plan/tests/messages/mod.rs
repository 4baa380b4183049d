//! Tests the messages of rows, and the statements about consumer groups.

mod conversions;
mod cron;
mod groups;
mod routes;
mod schedules;
