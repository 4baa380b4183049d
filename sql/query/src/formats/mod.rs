//! Reads and writes files of rows.

pub mod parquet_reader;
pub mod parquet_writer;
