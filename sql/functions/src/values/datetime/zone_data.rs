//! The time zone database, in two versions (docs/adr/0070-time-zones.md).
//!
//! Index entries depend on the version, so the state says which one a cluster uses. A process
//! serves one cluster, and follows it.

use std::sync::atomic::{AtomicU8, Ordering};

use chrono::{Datelike, NaiveDate, NaiveDateTime, Offset, TimeDelta, TimeZone};
use chrono_tz::Tz;
use storage::Read;
use storage::keys::meta;

/// The last years of [`ZoneData::Earlier`]. They include every possible calendar: years that begin
/// with each day of the week, both leap years and others.
const LAST_YEARS: std::ops::Range<i32> = 2072..2100;

/// The newest [`ZoneData`] in the states that this process has seen, or 0.
static SEEN: AtomicU8 = AtomicU8::new(0);

/// A version of the time zone database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZoneData {
    /// That of f516a101 and the releases before it.
    Earlier = 1,
    /// That of this build.
    Current = 2,
}

impl ZoneData {
    /// Returns the version that conversions use.
    pub fn in_use() -> ZoneData {
        match SEEN.load(Ordering::Acquire) == ZoneData::Earlier as u8 {
            true => ZoneData::Earlier,
            false => ZoneData::Current,
        }
    }

    /// Returns the version that the entries and times in a state were computed with.
    pub fn of(state: &dyn Read) -> storage::Result<ZoneData> {
        let stored = state.get(&meta::time_zones())?;
        Ok(stored.map_or(ZoneData::Earlier, |_| ZoneData::Current))
    }

    /// Makes this process use the version of a state, unless it has seen a newer one. Call it
    /// before anything is evaluated on that state.
    pub fn follow(state: &dyn Read) -> storage::Result<()> {
        if SEEN.load(Ordering::Acquire) != ZoneData::Current as u8 {
            SEEN.fetch_max(ZoneData::of(state)? as u8, Ordering::AcqRel);
        }
        Ok(())
    }

    /// Returns IANA's name of the version, such as `2025b`.
    pub const fn name(self) -> &'static str {
        match self {
            ZoneData::Earlier => chrono_tz::IANA_TZDB_VERSION,
            ZoneData::Current => tzdb_data::VERSION,
        }
    }
}

/// A zone of the database.
#[derive(Clone, Copy, Debug)]
pub struct NamedZone {
    name: &'static str,
    current: &'static tz::TimeZoneRef<'static>,
    earlier: Option<Tz>,
}

impl NamedZone {
    /// UTC.
    pub const UTC: NamedZone = NamedZone {
        name: "UTC",
        current: tzdb_data::find_tz(b"UTC").expect("the database has UTC"),
        earlier: Some(Tz::UTC),
    };

    /// Finds a zone of the version in use by its name, in any case.
    pub fn find(name: &str) -> Option<NamedZone> {
        let name = tzdb_data::normalize_name(name.as_bytes())?;
        let (current, earlier) = (tzdb_data::find_tz(name.as_bytes())?, name.parse().ok());
        (earlier.is_some() || ZoneData::in_use() == ZoneData::Current).then_some(NamedZone {
            name,
            current,
            earlier,
        })
    }

    /// Returns the name, as the database spells it.
    pub fn name(self) -> &'static str {
        self.name
    }

    /// Returns true for the usual names of UTC.
    pub fn is_utc(self) -> bool {
        matches!(
            self.earlier,
            Some(Tz::UTC | Tz::GMT | Tz::Etc__UTC | Tz::Etc__GMT)
        )
    }

    /// Returns the offset from UTC at an instant.
    pub fn offset(self, instant: NaiveDateTime, data: ZoneData) -> Option<TimeDelta> {
        let seconds = match self.source(instant, data) {
            ZoneData::Earlier => self.earlier_at(instant)?.fix().local_minus_utc(),
            ZoneData::Current => self.current_at(instant)?.ut_offset(),
        };
        Some(TimeDelta::seconds(seconds.into()))
    }

    /// Returns the offset of a local time, see [`super::zones::Zone::to_instant`].
    pub fn offset_of_local(self, local: NaiveDateTime, data: ZoneData) -> Option<TimeDelta> {
        // No zone changes its clocks twice within two days.
        let near = |by| self.offset(local.checked_add_signed(by).unwrap_or(local), data);
        let after = near(TimeDelta::days(1))?;
        match near(-after)? == after {
            true => Some(after),
            false => near(TimeDelta::days(-1)),
        }
    }

    /// Returns the abbreviation at an instant, such as `CEST`.
    pub fn abbreviation(self, instant: NaiveDateTime) -> Option<String> {
        Some(match self.source(instant, ZoneData::in_use()) {
            ZoneData::Earlier => self.earlier_at(instant)?.to_string(),
            ZoneData::Current => self.current_at(instant)?.time_zone_designation().to_owned(),
        })
    }

    /// Times before 1970 keep the earlier data. The current library also has IANA's optional
    /// histories, which would move stored times in zones such as Stockholm.
    fn source(self, instant: NaiveDateTime, data: ZoneData) -> ZoneData {
        match instant.year() < 1970 && self.earlier.is_some() {
            true => ZoneData::Earlier,
            false => data,
        }
    }

    fn earlier_at(self, instant: NaiveDateTime) -> Option<chrono_tz::TzOffset> {
        Some(
            self.earlier?
                .offset_from_utc_datetime(&in_last_years(instant)),
        )
    }

    fn current_at(self, instant: NaiveDateTime) -> Option<&'static tz::LocalTimeType> {
        self.current
            .find_local_time_type(instant.and_utc().timestamp())
            .ok()
    }
}

/// For a time after the years of the time zone database, returns the same time in one of the
/// [`LAST_YEARS`] with the same calendar. The rules for summer time are assumed to stay the same.
fn in_last_years(at: NaiveDateTime) -> NaiveDateTime {
    let calendar = |year| {
        let first = NaiveDate::from_ymd_opt(year, 1, 1)?;
        Some((first.weekday(), first.leap_year()))
    };
    if at.year() < LAST_YEARS.end {
        return at;
    }
    let wanted = calendar(at.year());
    let mut years = LAST_YEARS;
    let alike = years.find(|year| calendar(*year) == wanted);
    alike.and_then(|year| at.with_year(year)).unwrap_or(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_version_needs_a_migration() {
        assert_eq!(
            [ZoneData::Earlier, ZoneData::Current].map(ZoneData::name),
            ["2025b", "2026f"]
        );
    }

    #[test]
    fn old_times_stay() {
        let (zone, at) = (
            NamedZone::find("Europe/Stockholm").unwrap(),
            "1947-07-01T00:00:00".parse().unwrap(),
        );
        assert_eq!(
            zone.offset(at, ZoneData::Current),
            Some(TimeDelta::hours(2))
        );
    }

    #[test]
    fn the_versions_differ_where_the_law_has_changed() {
        let at = "2027-01-01T12:00:00".parse().unwrap();
        for (name, hours) in [
            ("America/Vancouver", [-8, -7]),
            ("America/Edmonton", [-7, -6]),
            ("America/Winnipeg", [-6, -5]),
            ("Africa/Casablanca", [1, 0]),
            ("America/Havana", [-5, -4]),
            ("europe/berlin", [1, 1]),
        ] {
            let offset = |data| {
                NamedZone::find(name)
                    .unwrap()
                    .offset(at, data)
                    .unwrap()
                    .num_hours()
            };
            assert_eq!(
                [ZoneData::Earlier, ZoneData::Current].map(offset),
                hours,
                "{name}"
            );
        }
    }

    #[test]
    fn the_earlier_version_reads_local_times_as_its_library_does() {
        for earlier in chrono_tz::TZ_VARIANTS {
            let zone = NamedZone::find(earlier.name()).unwrap();
            assert_eq!(zone.name(), earlier.name());
            assert!(
                zone.offset(NaiveDateTime::MAX, ZoneData::Current).is_some(),
                "{earlier}"
            );
            for change in zone.current.transitions() {
                let Some(at) = chrono::DateTime::from_timestamp(change.unix_leap_time(), 0) else {
                    continue;
                };
                for minutes in [-61, -1, 0, 61] {
                    let local =
                        at.with_timezone(&earlier).naive_local() + TimeDelta::minutes(minutes);
                    let skipped = earlier.from_utc_datetime(&(local - TimeDelta::days(1)));
                    let known = earlier
                        .from_local_datetime(&local)
                        .latest()
                        .unwrap_or(skipped);
                    let offset = known.naive_local() - known.naive_utc();
                    assert_eq!(
                        zone.offset_of_local(local, ZoneData::Earlier),
                        Some(offset),
                        "{earlier} {local}"
                    );
                }
            }
        }
    }
}
