//! Generates texts and files. Each is a part of a pool, so that it costs only a copy.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Common English words, the most frequent first.
const WORDS: &str = include_str!("words.txt");
/// Size of each pool. It is far larger than a block of RocksDB, so texts in a block rarely overlap.
const POOL_BYTES: usize = 8 << 20;

/// The pools, which are the same in every run.
pub struct Content {
    text: String,
    noise: Vec<u8>,
}

impl Content {
    pub fn new() -> Content {
        let mut random = SmallRng::seed_from_u64(0);
        let words: Vec<&str> = WORDS.split_whitespace().collect();
        let mut text = String::new();
        while text.len() < POOL_BYTES {
            for _ in 0..random.random_range(6..24) {
                // The cube favours the first words. "The" gets about an eighth of all places.
                let rank = random.random::<f64>().powi(3) * words.len() as f64;
                text.push(' ');
                text.push_str(words[rank as usize]);
            }
            text.push('.');
        }
        let mut noise = vec![0; POOL_BYTES];
        random.fill(&mut noise[..]);
        Content { text, noise }
    }

    /// Returns the text for a seed. It has no characters that JSON escapes.
    pub fn text(&self, seed: u64, bytes: usize) -> &str {
        &self.text[start(seed, bytes)..][..bytes]
    }

    /// Returns the file for a seed. Like a photo, it is unique and cannot be compressed.
    pub fn file(&self, seed: u64, bytes: usize) -> Vec<u8> {
        let mut file = self.noise[start(seed, bytes)..][..bytes].to_vec();
        file[..8].copy_from_slice(&seed.to_be_bytes());
        file
    }
}

fn start(seed: u64, bytes: usize) -> usize {
    SmallRng::seed_from_u64(seed).random_range(0..POOL_BYTES - bytes)
}

/// Returns the message of the AI SDK for an answer, which repeats its text.
pub fn ui_message(text: &str) -> String {
    format!(r#"{{"role":"assistant","parts":[{{"type":"text","text":"{text}"}}]}}"#)
}
