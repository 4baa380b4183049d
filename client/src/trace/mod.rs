//! Traces of requests, jobs and steps. No other module depends on the feature `opentelemetry`.
//!
//! `enabled` and `disabled` must have the same items.

#[cfg(feature = "opentelemetry")]
mod enabled;

#[cfg(not(feature = "opentelemetry"))]
mod disabled;

#[cfg(not(feature = "opentelemetry"))]
pub use self::disabled::{Scope, Span, traceparent};
#[cfg(feature = "opentelemetry")]
pub use self::enabled::{Scope, Span, traceparent};
