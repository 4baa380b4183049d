//! Files in a bucket.

mod deletes;
mod fixture;
mod moves;
mod outages;
mod restores;
