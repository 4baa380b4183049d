//! Metrics about the node's TLS certificates.

use raft::Certificates;

use super::text::{Family, Text};

const NOT_AFTER: Family = Family::gauge(
    "duet_tls_certificate_not_after_seconds",
    "Time at which the first certificate in a listener's chain expires, in seconds since 1970.",
);
const REPLACED: Family = Family::counter(
    "duet_tls_certificate_replacements_total",
    "Number of times a listener's certificate was replaced since the node started.",
);
const REFUSED: Family = Family::gauge(
    "duet_tls_certificate_refused",
    "1 while a listener's certificate files contain a newer certificate that cannot be used.",
);

/// Writes the metrics of listeners with TLS.
pub fn render(text: &mut Text, certificates: &Certificates) {
    let listeners = [("http", &certificates.http), ("rpc", &certificates.rpc)];
    let shown = || {
        let shown = listeners.into_iter();
        shown.filter_map(|(listener, certificate)| Some((listener, certificate.as_ref()?)))
    };
    if shown().next().is_none() {
        return;
    }
    let mut not_after = text.family(&NOT_AFTER);
    for (listener, certificate) in shown() {
        if let Some(seconds) = certificate.not_after_s {
            not_after.add(&[("listener", listener)], seconds);
        }
    }
    let mut replaced = text.family(&REPLACED);
    for (listener, certificate) in shown() {
        replaced.add(&[("listener", listener)], certificate.replaced);
    }
    let mut refused = text.family(&REFUSED);
    for (listener, certificate) in shown() {
        let is_refused = certificate.refusal.is_some();
        refused.add(&[("listener", listener)], u64::from(is_refused));
    }
}
