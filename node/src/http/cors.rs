//! Cross-origin requests: decides which web pages can call this node from a browser (CORS).

use std::net::IpAddr;
use std::time::Duration;

use axum::http::{HeaderName, HeaderValue, Method, Uri, header};
use tower_http::cors::{AllowHeaders, AllowOrigin, CorsLayer};

/// Time for which browsers can remember the response to a preflight request. Chrome limits this to
/// two hours.
const PREFLIGHT_MAX_AGE: Duration = Duration::from_hours(2);

/// The origins of the pages that can call this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origins {
    /// Pages that were loaded from the browser's own machine, on any port.
    Loopback,
    /// All pages.
    Any,
    /// Only these origins, such as `https://app.example.com`.
    Listed(Vec<String>),
}

impl Origins {
    /// Parses a list of origins, or `*`.
    ///
    /// # Errors
    /// Returns the first text that is not an origin. A browser would never send it.
    pub fn parse(origins: &[String]) -> Result<Origins, String> {
        if matches!(origins, [any] if any == "*") {
            return Ok(Origins::Any);
        }
        let mut listed = Vec::with_capacity(origins.len());
        for text in origins.iter().filter(|text| !text.is_empty()) {
            // Browsers send origins in lower case and without a slash at the end.
            let origin = text.trim_end_matches('/').to_ascii_lowercase();
            let uri: Uri = origin.parse().map_err(|_| text.clone())?;
            let is_origin = uri.scheme().is_some() && uri.host().is_some() && uri.path() == "/";
            if !is_origin || uri.query().is_some() {
                return Err(text.clone());
            }
            listed.push(origin);
        }
        Ok(Origins::Listed(listed))
    }

    /// Returns true if pages of this origin can call the node.
    pub fn contain(&self, origin: &HeaderValue) -> bool {
        match self {
            Origins::Any => true,
            Origins::Loopback => is_loopback(origin),
            Origins::Listed(listed) => listed.iter().any(|known| known.as_str() == origin),
        }
    }

    /// Returns a layer that answers preflight requests and marks the responses that pages of these
    /// origins, and of those that `members` returns, can read.
    pub fn layer(self, members: impl Fn() -> Vec<String> + Send + Sync + 'static) -> CorsLayer {
        let origins = AllowOrigin::predicate(move |origin, _| {
            self.contain(origin) || members().iter().any(|member| member.as_str() == origin)
        });
        CorsLayer::new()
            .allow_origin(origins)
            .allow_methods([Method::GET, Method::POST, Method::DELETE])
            // Allow any header. Browsers do not add tokens to requests by themselves, as they do
            // with cookies, so a page can send only tokens that it knows.
            .allow_headers(AllowHeaders::mirror_request())
            .expose_headers([
                HeaderName::from_static(api::headers::INDEX),
                HeaderName::from_static(api::headers::NODE),
                header::RETRY_AFTER,
                header::CONTENT_RANGE,
                header::ETAG,
            ])
            .max_age(PREFLIGHT_MAX_AGE)
            .vary([header::ORIGIN])
    }
}

/// Returns the origin of a node's URL as browsers write it. Returns none for a URL with a path,
/// whose origin also has other pages, and for one that could change the meaning of a header.
pub fn origin_of(url: &str) -> Option<String> {
    let url = url.trim_end_matches('/').to_ascii_lowercase();
    let (scheme, authority) = url.split_once("://")?;
    let default_port = match scheme {
        "http" => ":80",
        "https" => ":443",
        _ => return None,
    };
    let authority = authority.strip_suffix(default_port).unwrap_or(authority);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:[]".contains(c);
    let is_origin = !authority.is_empty() && authority.chars().all(is_plain);
    is_origin.then(|| format!("{scheme}://{authority}"))
}

fn is_loopback(origin: &HeaderValue) -> bool {
    let uri = origin
        .to_str()
        .ok()
        .and_then(|text| text.parse::<Uri>().ok());
    let Some(host) = uri.as_ref().and_then(Uri::host) else {
        return false;
    };
    let address = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost"
        || host.ends_with(".localhost")
        || address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(origins: &Origins, origin: &str) -> bool {
        origins.contain(&HeaderValue::from_str(origin).expect("is a header value"))
    }

    #[test]
    fn only_a_plain_url_has_an_origin() {
        for (url, origin) in [
            (
                "http://DB-1.example:8080/",
                Some("http://db-1.example:8080"),
            ),
            ("https://db.example:443", Some("https://db.example")),
            ("http://[::1]:8080", Some("http://[::1]:8080")),
            ("https://example.com/duet", None),
            ("http://a; script-src *", None),
            ("http://*", None),
            ("javascript://a", None),
        ] {
            assert_eq!(origin_of(url).as_deref(), origin, "{url}");
        }
    }

    #[test]
    fn loopback_means_the_browsers_own_machine() {
        for origin in [
            "http://localhost:3000",
            "http://127.0.0.1:8080",
            "http://[::1]:5173",
            "https://app.localhost",
        ] {
            assert!(allows(&Origins::Loopback, origin), "{origin}");
        }
        for origin in [
            "https://example.com",
            "http://localhost.example.com",
            "http://192.168.1.7:3000",
            "null",
        ] {
            assert!(!allows(&Origins::Loopback, origin), "{origin}");
        }
    }

    #[test]
    fn listed_origins_match_exactly() {
        let given = [
            "https://App.example.com/".to_owned(),
            "http://a:1".to_owned(),
        ];
        let origins = Origins::parse(&given).expect("are origins");
        assert!(allows(&origins, "https://app.example.com"));
        assert!(allows(&origins, "http://a:1"));
        for other in [
            "http://app.example.com",
            "https://app.example.com:8443",
            "http://a",
        ] {
            assert!(!allows(&origins, other), "{other}");
        }
    }

    #[test]
    fn a_text_that_is_not_an_origin_is_returned() {
        for text in ["example.com", "https://example.com/app", "*.example.com"] {
            let given = ["http://a".to_owned(), text.to_owned()];
            assert_eq!(Origins::parse(&given), Err(text.to_owned()));
        }
        assert_eq!(Origins::parse(&["*".to_owned()]), Ok(Origins::Any));
        assert_eq!(
            Origins::parse(&[String::new()]),
            Ok(Origins::Listed(vec![]))
        );
    }
}
