//! A shared pointer that shortens the compile time of the crates that use this one.
//!
//! For each async function, the compiler proves that the values in its future can be sent to
//! another thread. To do so it visits every type that these values contain, and in a method of an
//! `#[async_trait]` it reuses no earlier proof. The syntax trees, the replica and the services each
//! consist of hundreds of types, and nearly every future of a node refers to them, so these proofs
//! would take minutes. The compiler does not look into a trait object, whose type already states
//! that it can be sent.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// Works like an `Arc<T>`, but hides the contents of `T` from the proofs of `Send` and `Sync`.
pub struct Erased<T>(Arc<dyn Deref<Target = T> + Send + Sync>);

impl<T: Send + Sync + 'static> Erased<T> {
    pub fn new(value: T) -> Erased<T> {
        Erased(Arc::new(Box::new(value)))
    }
}

impl<T: Default + Send + Sync + 'static> Default for Erased<T> {
    fn default() -> Erased<T> {
        Erased::new(T::default())
    }
}

impl<T> Clone for Erased<T> {
    fn clone(&self) -> Erased<T> {
        Erased(Arc::clone(&self.0))
    }
}

impl<T> Deref for Erased<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: fmt::Debug> fmt::Debug for Erased<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, formatter)
    }
}
