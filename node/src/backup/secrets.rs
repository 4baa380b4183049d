//! Keeps credentials out of the messages about backups and buckets, which reach the log,
//! `duet cluster status` and `duet cluster doctor`.

/// The texts of `object_store` after which the body of a response begins, at the next colon.
const BEFORE_BODY: [&str; 2] = ["non-2xx status code: ", "error response"];

/// Returns a URL without its user, password, query and fragment. It need not be valid, because a
/// key with `/` makes a URL invalid.
pub fn shown_url(url: &str) -> String {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + "://".len()));
    let (place, query) = rest.split_at(rest.find(['?', '#']).unwrap_or(rest.len()));
    match place.rsplit_once('@') {
        // A path without a host has no credentials.
        _ if place.starts_with('/') => format!("{scheme}{place}"),
        // Either side of this `@` may be the secret.
        _ if query.contains('@') => format!("{scheme}…"),
        Some((_, place)) => format!("{scheme}…@{place}"),
        None => format!("{scheme}{place}"),
    }
}

/// Returns the error of a store without the credentials of URLs, and without the body of the
/// response except for its code. The body can repeat the headers of the request.
pub fn without_secrets(error: &str) -> String {
    // A key that begins with `/` makes the credentials a part of the encoded path.
    let error = error.replace("%40", "@");
    let body_after = |text: &&str| {
        let at = error.find(*text)? + text.len();
        Some(at + error[at..].find(':')? + 1)
    };
    let starts = BEFORE_BODY.iter().filter_map(body_after);
    let (text, body) = error.split_at(starts.chain(error.find('<')).min().unwrap_or(error.len()));
    let code = body.split('<').find_map(|tag| tag.strip_prefix("Code>"));
    let shown = |word: &str| match word.contains('@') || word.contains("://") {
        true => shown_url(word),
        false => word.to_owned(),
    };
    let words = text.split_whitespace().chain(code).map(shown);
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shown_url_has_no_credentials() {
        for (url, shown) in [
            ("s3://bucket/a", "s3://bucket/a"),
            ("file:///a@b", "file:///a@b"),
            ("s3://key:se/cr@et@bucket/a", "s3://…@bucket/a"),
            ("key:secret@bucket", "…@bucket"),
            ("s3://bucket/a?key=secret", "s3://bucket/a"),
            ("s3://key:se#cret@bucket/a", "s3://…"),
            ("s3://bucket/a?key=se@cret", "s3://…"),
        ] {
            assert_eq!(shown_url(url), shown);
        }
    }

    #[test]
    fn an_error_has_no_credentials() {
        for (error, shown) in [
            (
                "GET http://me:secret@host/a: <Error><Code>Denied</Code><Token>secret</Token>",
                "GET http://…@host/a: Denied",
            ),
            ("PUT https://s3/key/secret%40bucket", "PUT https://…@bucket"),
            (
                "POST https://sts/?WebIdentityToken=secret in 1s",
                "POST https://sts/ in 1s",
            ),
            (
                "Server returned non-2xx status code: 400 Bad Request: token: secret",
                "Server returned non-2xx status code: 400 Bad Request:",
            ),
            (
                "Server returned error response: secret <Code>Slow</Code>",
                "Server returned error response: Slow",
            ),
        ] {
            assert_eq!(without_secrets(error), shown);
        }
    }
}
