//! The items of `enabled.rs` without OpenTelemetry. They do nothing.

pub fn traceparent() -> Option<String> {
    None
}

#[derive(Debug)]
pub struct Span;

impl Span {
    pub fn of_job(
        _names: (&str, &str, &str),
        _position: (u32, u64),
        _attempt: u32,
        _traceparent: Option<&str>,
    ) -> Span {
        Span
    }

    pub fn scope(&self) -> Scope {
        Scope
    }

    pub fn fail(&self, _error_type: &'static str) {}
}

#[derive(Debug)]
pub struct Scope;

impl Scope {
    pub fn run<F: Future>(self, future: F) -> F {
        future
    }

    pub fn step(&self, _name: &str) -> Span {
        Span
    }
}
