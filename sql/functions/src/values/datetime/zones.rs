//! Time zones that a text names: by an offset from UTC, an abbreviation or a name.

use chrono::{DateTime, Months, NaiveDateTime, TimeDelta};
use types::infinity;
use types::interval::Interval;

use super::invalid::Invalid;
use super::units::MICROS_PER_DAY;
use super::zone_data::{NamedZone, ZoneData};

/// Abbreviations by their offset from UTC in minutes. As in PostgreSQL, `CET` is a fixed offset and
/// has no summer time, and `IST` is the time of Israel.
const OFFSETS: [(i32, &str); 36] = [
    (-600, "hst taht"),
    (-570, "mart"),
    (-540, "akst gamt"),
    (-480, "akdt pst"),
    (-420, "mst pdt"),
    (-360, "cst galt mdt"),
    (-300, "act cdt cot est pet"),
    (-240, "amt ast bot edt"),
    (-210, "nft nst"),
    (-180, "adt bra brt clst gft pmst pyst uyt wgt"),
    (-150, "ndt"),
    (-120, "brst fnt pmdt uyst wgst"),
    (-60, "azot egt fnst"),
    (0, "azost egst gmt uct ut utc wet z zulu"),
    (60, "bst cet met mez wat wetdst"),
    (120, "bdst cest cetdst eet ist mest mesz metdst sast"),
    (180, "eat eest eetdst fet idt"),
    (210, "irt"),
    (240, "msd mut ret sct"),
    (270, "aft"),
    (300, "must mvt pkt tft tjt uzt"),
    (345, "npt"),
    (360, "almt bdt btt kgst pkst uzst xjt yekst"),
    (390, "mmt"),
    (420, "almst cxt ict wast"),
    (480, "awst bnt bort cct hkt myt pht wadt"),
    (525, "acwst"),
    (540, "awsst jayt jst kst pwt ulast wdt"),
    (570, "acst cast"),
    (600, "aest chut ddut kdt ligt mpt pgt trut yapt"),
    (630, "acdt acsst cadt lhst sadt"),
    (660, "aedt aesst pont vut"),
    (720, "fjt gilt mht nzst nzt tvt wakt wft"),
    (765, "chast"),
    (780, "fjst nzdt tot"),
    (825, "chadt"),
];
/// Abbreviations whose offset has changed over the years, by the zone that has the right one.
const CHANGED: [(&str, &str); 35] = [
    ("America/Argentina/Buenos_Aires", "arst art"),
    ("America/Asuncion", "pyt"),
    ("America/Caracas", "vet"),
    ("America/Guyana", "gyt"),
    ("America/Santiago", "clt"),
    ("Antarctica/Davis", "davt"),
    ("Antarctica/Mawson", "mawt"),
    ("Asia/Anadyr", "anast anat"),
    ("Asia/Ashgabat", "tmt"),
    ("Asia/Baku", "azst azt"),
    ("Asia/Bishkek", "kgt"),
    ("Asia/Colombo", "lkt"),
    ("Asia/Irkutsk", "irkst irkt"),
    ("Asia/Kamchatka", "petst pett"),
    ("Asia/Krasnoyarsk", "krast krat"),
    ("Asia/Magadan", "magst magt"),
    ("Asia/Novosibirsk", "novst novt"),
    ("Asia/Omsk", "omsst omst"),
    ("Asia/Singapore", "sgt"),
    ("Asia/Tbilisi", "gest get"),
    ("Asia/Ulaanbaatar", "ulat"),
    ("Asia/Vladivostok", "vlast vlat"),
    ("Asia/Yakutsk", "yakst yakt"),
    ("Asia/Yekaterinburg", "yekt"),
    ("Asia/Yerevan", "amst"),
    ("Atlantic/Stanley", "fkst fkt"),
    ("Australia/Lord_Howe", "lhdt"),
    ("Europe/Volgograd", "volt"),
    ("Indian/Chagos", "iot"),
    ("Pacific/Easter", "easst east"),
    ("Pacific/Fakaofo", "tkt"),
    ("Pacific/Kiritimati", "lint"),
    ("Pacific/Kosrae", "kost"),
    ("Pacific/Niue", "nut"),
    ("Pacific/Rarotonga", "ckt"),
];
/// The seconds since 1970 in which `MSK` was four hours ahead of UTC, from 2011 to 2014.
const MOSCOW_WITH_FOUR_HOURS: std::ops::Range<i64> = 1_301_180_400..1_414_274_400;
/// The largest offset from UTC, in hours.
const OFFSET_HOURS_MAX: i32 = 15;
/// The largest offset in a zone such as `GMT+8`, in hours.
pub const POSIX_HOURS_MAX: i32 = 167;
const SECONDS_PER_HOUR: i64 = 3_600;
const SECONDS_PER_MINUTE: i64 = 60;

pub const UTC: Zone = Zone::Offset(0);

/// A time zone.
#[derive(Clone, Copy, Debug)]
pub enum Zone {
    /// A fixed offset from UTC in seconds, which is positive in the east.
    Offset(i32),
    /// A zone of the time zone database.
    Named(NamedZone),
    /// `MSK`, the time of Moscow without summer time.
    Moscow,
}

impl Zone {
    /// Returns true if the zone always has the time of UTC. Returns false for some zones for which
    /// this is also true, such as rarely used names of UTC.
    pub fn is_utc(self) -> bool {
        match self {
            Zone::Named(zone) => zone.is_utc(),
            other => matches!(other, Zone::Offset(0)),
        }
    }

    /// Same as [`Zone::to_instant`], in microseconds since 1970. Infinite times stay infinite.
    pub fn instant_of(self, local: i64) -> Option<i64> {
        self.converted(local, Zone::to_instant)
    }

    /// Same as [`Zone::to_local`], in microseconds since 1970. Infinite times stay infinite.
    pub fn local_of(self, instant: i64) -> Option<i64> {
        self.converted(instant, Zone::to_local)
    }

    fn converted(
        self,
        micros: i64,
        convert: fn(Zone, NaiveDateTime) -> Option<NaiveDateTime>,
    ) -> Option<i64> {
        if self.is_utc() || infinity::of_time(micros).is_some() {
            return Some(micros);
        }
        let time = DateTime::from_timestamp_micros(micros)?.naive_utc();
        Some(convert(self, time)?.and_utc().timestamp_micros())
    }

    /// Returns the instant that is `interval` later, in microseconds since 1970. As in PostgreSQL,
    /// months and days are added to the local time of the zone. A day can therefore have 23 or 25
    /// hours.
    pub fn after(self, instant: i64, interval: Interval) -> Option<i64> {
        let mut at = instant;
        if interval.months != 0 {
            let local = DateTime::from_timestamp_micros(self.local_of(at)?)?;
            let months = Months::new(interval.months.unsigned_abs());
            let moved = match interval.months > 0 {
                true => local.checked_add_months(months),
                false => local.checked_sub_months(months),
            };
            at = self.instant_of(moved?.timestamp_micros())?;
        }
        if interval.days != 0 {
            let days = i64::from(interval.days) * MICROS_PER_DAY;
            at = self.instant_of(self.local_of(at)?.checked_add(days)?)?;
        }
        at.checked_add(interval.micros)
    }

    /// Returns the abbreviation for the time of the zone at an instant, such as `CEST`. Zones
    /// without a name have none.
    pub fn abbreviation_at(self, instant: i64) -> Option<String> {
        let Zone::Named(zone) = self else {
            return None;
        };
        let instant = DateTime::from_timestamp_micros(instant)?.naive_utc();
        zone.abbreviation(instant)
    }

    /// Converts a local time of the zone to UTC. Returns `None` if it is out of range. As in
    /// PostgreSQL, a time that occurs twice, because clocks are set back, is the second one. For a
    /// time that is skipped, the offset from before the change applies.
    pub fn to_instant(self, local: NaiveDateTime) -> Option<NaiveDateTime> {
        local.checked_sub_signed(match self {
            Zone::Offset(seconds) => TimeDelta::seconds(seconds.into()),
            Zone::Named(zone) => zone.offset_of_local(local, ZoneData::in_use())?,
            Zone::Moscow => moscow_offset(named("Europe/Moscow")?.to_instant(local)?),
        })
    }

    /// Converts a time in UTC to the local time of the zone. Returns `None` if it is out of range.
    pub fn to_local(self, instant: NaiveDateTime) -> Option<NaiveDateTime> {
        match self {
            Zone::Offset(seconds) => instant.checked_add_signed(TimeDelta::seconds(seconds.into())),
            Zone::Named(zone) => {
                instant.checked_add_signed(zone.offset(instant, ZoneData::in_use())?)
            }
            Zone::Moscow => instant.checked_add_signed(moscow_offset(instant)),
        }
    }
}

/// Returns the offset of `MSK` from UTC at an instant.
fn moscow_offset(instant: NaiveDateTime) -> TimeDelta {
    let has_four = MOSCOW_WITH_FOUR_HOURS.contains(&instant.and_utc().timestamp());
    TimeDelta::hours(if has_four { 4 } else { 3 })
}

/// Finds a zone by its abbreviation or name. As in PostgreSQL, `+05` is a name in the format of
/// POSIX, and therefore west of Greenwich.
pub fn find(name: &str) -> Option<Zone> {
    match name.starts_with(['+', '-']) {
        true => posix(name),
        false => abbreviation(name).or_else(|| named(name)),
    }
}

/// Returns the zone with this abbreviation.
pub fn abbreviation(word: &str) -> Option<Zone> {
    let has_word = |names: &str| {
        let mut names = names.split(' ');
        names.any(|name| name.eq_ignore_ascii_case(word))
    };
    if has_word("msk") {
        return Some(Zone::Moscow);
    }
    if let Some((minutes, _)) = OFFSETS.iter().find(|(_, names)| has_word(names)) {
        return Some(Zone::Offset(minutes * 60));
    }
    let (zone, _) = CHANGED.iter().find(|(_, names)| has_word(names))?;
    NamedZone::find(zone).map(Zone::Named)
}

/// Returns the zone with a name such as `Europe/Berlin`, `europe/berlin` or `GMT+8`.
pub fn named(name: &str) -> Option<Zone> {
    if !name.starts_with(|first: char| first.is_ascii_alphabetic()) {
        return None;
    }
    NamedZone::find(name)
        .map(Zone::Named)
        .or_else(|| posix(name))
}

/// Parses a zone as in POSIX, such as `GMT+8` or `<-08>+08`. The sign has the opposite meaning:
/// both are west of Greenwich.
pub fn posix(name: &str) -> Option<Zone> {
    let offset = match name.strip_prefix('<') {
        Some(rest) => rest.split_once('>')?.1,
        None => name.trim_start_matches(|letter: char| letter.is_ascii_alphabetic()),
    };
    let (sign, digits) = signed(offset).unwrap_or((1, offset));
    let seconds = seconds(digits, POSIX_HOURS_MAX).ok()?;
    Some(Zone::Offset(-sign * seconds))
}

/// Returns the error message for a POSIX-style zone with summer time, such as `CET-1CEST`.
/// Returns `None` for other names.
pub fn unsupported(name: &str) -> Option<&'static str> {
    let standard = name.split(',').next().unwrap_or(name);
    let without_summer = standard.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let has_summer = standard.len() >= without_summer.len() + 3 && posix(without_summer).is_some();
    has_summer.then_some(
        "not supported: time zones with rules for summer time; use a name such as 'Europe/Berlin'",
    )
}

/// Parses an offset from UTC, such as `-8`, `+0530` or `-08:30:15`.
pub fn offset(text: &str) -> Result<Zone, Invalid> {
    let (sign, digits) = signed(text).ok_or(Invalid::Syntax)?;
    let digits = digits.trim_start();
    let seconds = match digits.len() > 2 && !digits.contains(':') {
        true => {
            let parts = digits.split_at_checked(digits.len() - 2);
            let (hours, minutes) = parts.ok_or(Invalid::Syntax)?;
            seconds(&format!("{hours}:{minutes}"), OFFSET_HOURS_MAX)
        }
        // As in PostgreSQL, nothing has to follow a colon.
        false => seconds(digits.strip_suffix(':').unwrap_or(digits), OFFSET_HOURS_MAX),
    };
    Ok(Zone::Offset(sign * seconds?))
}

/// Returns the sign at the start of a text as a factor, and the rest of the text.
fn signed(text: &str) -> Option<(i32, &str)> {
    match text.strip_prefix('-') {
        Some(rest) => Some((-1, rest)),
        None => text.strip_prefix('+').map(|rest| (1, rest)),
    }
}

/// Converts `hours`, `hours:minutes` or `hours:minutes:seconds` to seconds.
fn seconds(text: &str, hours_max: i32) -> Result<i32, Invalid> {
    let mut parts = [0_i32; 3];
    for (at, digits) in text.split(':').enumerate() {
        let part = parts.get_mut(at).ok_or(Invalid::Syntax)?;
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
        let number = digits.parse().ok().filter(|_| is_number);
        *part = number.ok_or(Invalid::Syntax)?;
    }
    let [hours, minutes, seconds] = parts;
    match hours <= hours_max && minutes < 60 && seconds < 60 {
        true => Ok((hours * 60 + minutes) * 60 + seconds),
        false => Err(Invalid::Offset),
    }
}

/// Returns an offset from UTC in seconds as PostgreSQL writes it: `+01`, `-03:30` or `+00:53:28`.
pub fn offset_text(seconds: i64) -> String {
    let (sign, east) = (if seconds < 0 { '-' } else { '+' }, seconds.abs());
    let (hours, rest) = (east / SECONDS_PER_HOUR, east % SECONDS_PER_HOUR);
    match (rest / SECONDS_PER_MINUTE, rest % SECONDS_PER_MINUTE) {
        (0, 0) => format!("{sign}{hours:02}"),
        (minutes, 0) => format!("{sign}{hours:02}:{minutes:02}"),
        (minutes, seconds) => format!("{sign}{hours:02}:{minutes:02}:{seconds:02}"),
    }
}
