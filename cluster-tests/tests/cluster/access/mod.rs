//! Logins, roles, row policies, and the rows that each user may see.

mod allow_list;
mod api_keys;
mod every_user;
mod execute_as;
mod file_tickets;
mod hidden_rows;
mod hidden_states;
pub mod identity_providers;
mod lock_outs;
mod logouts;
mod partial_copies;
mod policies;
mod policy_cases;
mod policy_claims;
mod policy_definitions;
mod policy_files;
mod policy_messages;
mod private_defaults;
mod purge;
mod sql_users;
mod topic_rights;
mod user_rows;
