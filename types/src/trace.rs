//! The trace that a write belongs to, see <https://www.w3.org/TR/trace-context/>.

use std::sync::Arc;

/// A valid `traceparent`, as the 55 characters of version 00. Clones are cheap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceParent(Arc<str>);

impl TraceParent {
    /// Parses `VERSION-TRACE-SPAN-FLAGS`, or returns `None` if the text is invalid. A later version
    /// than 00 can have more fields, which are dropped.
    pub fn parse(text: &str) -> Option<TraceParent> {
        let mut fields = text.trim_ascii().split('-');
        let mut hex = |digits: usize| {
            let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
            let field = fields.next()?;
            (field.len() == digits && field.bytes().all(is_digit)).then_some(field)
        };
        let (version, trace, span, flags) = (hex(2)?, hex(32)?, hex(16)?, hex(2)?);
        let is_zero = |id: &str| id.bytes().all(|byte| byte == b'0');
        let is_too_long = version == "00" && fields.next().is_some();
        if version == "ff" || is_too_long || is_zero(trace) || is_zero(span) {
            return None;
        }
        Some(TraceParent(format!("00-{trace}-{span}-{flags}").into()))
    }

    /// Returns the text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
    const SPAN: &str = "b7ad6b7169203331";

    #[test]
    fn every_valid_version_becomes_version_00() {
        for (text, flags) in [
            (format!("00-{TRACE}-{SPAN}-01"), "01"),
            (format!(" \t00-{TRACE}-{SPAN}-00 "), "00"),
            (format!("01-{TRACE}-{SPAN}-03"), "03"),
            (format!("cc-{TRACE}-{SPAN}-01-more-fields"), "01"),
        ] {
            let parsed = TraceParent::parse(&text).expect(&text);
            assert_eq!(parsed.as_str(), format!("00-{TRACE}-{SPAN}-{flags}"));
        }
    }

    #[test]
    fn invalid_texts_are_refused() {
        for text in [
            String::new(),
            format!("00-{TRACE}-{SPAN}"),
            format!("00-{TRACE}-{SPAN}-1"),
            format!("00-{TRACE}-{SPAN}-é"),
            format!("00-{TRACE}-{SPAN}-+1"),
            format!("00-{TRACE}-{SPAN}-01-"),
            format!("00-{TRACE}0-{SPAN}-01"),
            format!("00-{SPAN}-{TRACE}-01"),
            format!("00-{}-{SPAN}-01", TRACE.to_uppercase()),
            format!("00-{:032}-{SPAN}-01", 0),
            format!("00-{TRACE}-{:016}-01", 0),
            format!("ff-{TRACE}-{SPAN}-01"),
            format!("cc-{TRACE}-{SPAN}-01.more"),
        ] {
            assert_eq!(TraceParent::parse(&text), None, "{text}");
        }
    }
}
