//! Reads the expiry date of a certificate, a field of X.509 (RFC 5280, section 4.1) that rustls
//! does not expose.

use rustls::pki_types::CertificateDer;

/// Returns the time at which the first of these certificates expires, in seconds since 1970; none
/// if one of them cannot be read.
pub fn not_after_s(chain: &[CertificateDer<'_>]) -> Option<i64> {
    let each: Option<Vec<i64>> = chain.iter().map(|one| of_one(one)).collect();
    each?.into_iter().min()
}

fn of_one(der: &[u8]) -> Option<i64> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    Some(certificate.validity().not_after.timestamp())
}

#[cfg(test)]
mod tests {
    use chrono::NaiveDate;
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    fn until(year: i32, month: u8, day: u8) -> CertificateDer<'static> {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.not_before = date_time_ymd(1999, 12, 31);
        params.not_after = date_time_ymd(year, month, day);
        params.self_signed(&key).unwrap().der().clone()
    }

    fn seconds(year: i32, month: u32, day: u32) -> i64 {
        let date = NaiveDate::from_ymd_opt(year, month, day).unwrap();
        let midnight = date.and_hms_opt(0, 0, 0).unwrap();
        midnight.and_utc().timestamp()
    }

    #[test]
    fn the_earliest_expiry_of_a_chain_counts() {
        // Dates until 2049 are UTCTime, later dates GeneralizedTime.
        let (soon, late) = (until(2031, 5, 17), until(2151, 1, 2));
        let soon_s = seconds(2031, 5, 17);
        assert_eq!(not_after_s(std::slice::from_ref(&soon)), Some(soon_s));
        assert_eq!(
            not_after_s(std::slice::from_ref(&late)),
            Some(seconds(2151, 1, 2))
        );
        assert_eq!(not_after_s(&[late, soon]), Some(soon_s));
        assert_eq!(not_after_s(&[]), None);
    }

    #[test]
    fn invalid_certificates_have_no_expiry() {
        let whole = until(2031, 5, 17);
        for end in 0..whole.len() {
            assert_eq!(of_one(&whole[..end]), None, "{end}");
        }
        for place in 0..whole.len().min(200) {
            let mut bytes = whole.to_vec();
            bytes[place] ^= 0xff;
            // The result does not matter; the parser must not panic or loop.
            let _parsed: Option<i64> = of_one(&bytes);
        }
    }
}
