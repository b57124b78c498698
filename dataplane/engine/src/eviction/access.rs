//! Record of a key's use: 4 bytes beside each key, in the form that the eviction policy reads.
//!
//! ```text
//!   recency:    time of the last use, in 1/256 seconds since 1970 modulo 2^32 (194 days)
//!   frequency:  minutes since 1970 modulo 2^16 (45 days) when the counter last fell; logarithmic counter (1 byte); unused
//!   density:    age of the cache at the last use, modulo 2^24; number of uses (1 byte)
//!   queue:      number of the key's record in the queues
//! ```

use std::time::Duration;

use tenure_types::WallTime;

use crate::Random;

/// Kind of data that is recorded of a key's use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tracking {
    /// Time of the last use.
    Recency,
    /// Frequency of use.
    Frequency,
    /// Number of uses, and the age of the cache at the last one.
    Density {
        /// [`super::Sampler::age`] now.
        age: u32,
    },
    /// Number of the key's record in the queues, which contains the data.
    Queue,
}

/// Record of one key's use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Access([u8; 4]);

/// Counter of a new key: above 0, so that it is not evicted next.
const FREQUENCY_OF_NEW: u8 = 5;
/// Factor by which each step of the counter is less likely: it is full at about a million uses. As `lfu-log-factor` of Redis.
const FREQUENCY_FACTOR: usize = 10;
/// Minutes in which the counter falls by one. As `lfu-decay-time` of Redis.
const MINUTES_PER_FALL: u16 = 1;

/// Longest idle time that can be set for a key: half of the longest that can be stored, so that it can grow.
const IDLE_MAX: Duration = Duration::from_secs(1 << 23);

impl Access {
    /// Access data of a key that has no record in the queues.
    pub(crate) const NONE: Self = Self::in_queue(u32::MAX);

    /// Access data of a key that is created now.
    pub fn first(tracking: Tracking, now: WallTime) -> Self {
        match tracking {
            Tracking::Recency => Self::recent(now),
            Tracking::Frequency => Self::frequent(now, FREQUENCY_OF_NEW),
            Tracking::Density { age } => Self::dense(age, 1),
            Tracking::Queue => Self::NONE,
        }
    }

    /// Access data of a restored or imported key. `None` if the policy needs the idle time and only the frequency is known, or the reverse.
    pub(crate) fn known(
        tracking: Tracking,
        now: WallTime,
        idle: Option<Duration>,
        frequency: Option<u8>,
    ) -> Option<Self> {
        match tracking {
            Tracking::Recency => idle.map(|idle| {
                let idle_millis = idle.min(IDLE_MAX).as_secs() * 1_000;
                Self::recent(WallTime::from_unix_millis(
                    now.as_unix_millis().saturating_sub(idle_millis),
                ))
            }),
            Tracking::Frequency => frequency.map(|frequency| Self::frequent(now, frequency)),
            Tracking::Density { .. } | Tracking::Queue => None,
        }
    }

    /// Updates the access data for a use at `now`.
    #[must_use]
    pub fn used(self, tracking: Tracking, now: WallTime, random: &mut Random) -> Self {
        match tracking {
            Tracking::Recency => Self::recent(now),
            Tracking::Frequency => {
                let frequency = self.frequency(now);
                let above_new = usize::from(frequency.saturating_sub(FREQUENCY_OF_NEW));
                let rises = random.below(above_new * FREQUENCY_FACTOR + 1) == 0;
                Self::frequent(now, frequency.saturating_add(u8::from(rises)))
            }
            Tracking::Density { age } => Self::dense(age, self.uses().saturating_add(1)),
            Tracking::Queue => self,
        }
    }

    /// Time since the last use. Meaningless unless recency is tracked.
    pub fn idle(self, now: WallTime) -> Duration {
        Duration::from_micros(u64::from(self.idle_ticks(now)) * 1_000_000 / TICKS_PER_SECOND)
    }

    /// The same in 1/256 seconds.
    pub(super) fn idle_ticks(self, now: WallTime) -> u32 {
        ticks_since(u32::from_le_bytes(self.0), now)
    }

    /// Counter of uses, which rises slower the higher it is, and falls with time. Meaningless unless frequency is tracked.
    pub fn frequency(self, now: WallTime) -> u8 {
        let [low, high, frequency, _] = self.0;
        let fallen = minutes(now).wrapping_sub(u16::from_le_bytes([low, high])) / MINUTES_PER_FALL;
        frequency.saturating_sub(u8::try_from(fallen).unwrap_or(u8::MAX))
    }

    /// Number of uses, 255 at most. Meaningless unless density is tracked.
    pub(crate) fn uses(self) -> u8 {
        self.0[3]
    }

    /// Amount by which the cache has aged since the last use. Meaningless unless density is tracked.
    pub(super) fn aged(self, age: u32) -> u32 {
        age.wrapping_sub(u32::from_le_bytes(self.0)) & 0x00ff_ffff
    }

    /// Access data that names a key's record in the queues.
    pub(crate) const fn in_queue(record: u32) -> Self {
        Self(record.to_le_bytes())
    }

    /// Number of the key's record in the queues. Meaningless unless a queue policy is in use.
    pub(crate) const fn record(self) -> u32 {
        u32::from_le_bytes(self.0)
    }

    fn recent(now: WallTime) -> Self {
        Self(ticks(now).to_le_bytes())
    }

    fn frequent(now: WallTime, frequency: u8) -> Self {
        let [low, high] = minutes(now).to_le_bytes();
        Self([low, high, frequency, 0])
    }

    fn dense(age: u32, uses: u8) -> Self {
        let [low, middle, high, _] = age.to_le_bytes();
        Self([low, middle, high, uses])
    }
}

/// Resolution of times of last use.
pub(super) const TICKS_PER_SECOND: u64 = 256;

/// Longest idle time: a day less than the clock takes to wrap.
const IDLE_TICKS_MAX: u32 = u32::MAX - 256 * 86_400;

/// Time from one moment to another in 1/256 seconds. 0 if the clock was set back meanwhile.
pub(super) fn ticks_since(then: u32, now: WallTime) -> u32 {
    let since = ticks(now).wrapping_sub(then);
    if since > IDLE_TICKS_MAX { 0 } else { since }
}

/// Lowest 32 bits of the time in 1/256 seconds.
#[allow(
    clippy::cast_possible_truncation,
    reason = "the clock wraps, and differences allow for it"
)]
pub(super) fn ticks(now: WallTime) -> u32 {
    (now.as_unix_millis().wrapping_mul(TICKS_PER_SECOND) / 1_000) as u32
}

fn minutes(now: WallTime) -> u16 {
    let [a, b, ..] = (now.as_unix_millis() / 60_000).to_le_bytes();
    u16::from_le_bytes([a, b])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> WallTime {
        WallTime::from_unix_millis(seconds * 1_000)
    }

    #[test]
    fn idle_time_survives_the_wrap_of_its_clock() {
        let then = (1 << 24) - 5;
        let access = Access::first(Tracking::Recency, at(then));
        assert_eq!(access.idle(at(then)).as_secs(), 0);
        assert_eq!(access.idle(at(then + 12)).as_secs(), 12);
        assert_eq!(access.idle(at(then - 3_600)).as_secs(), 0, "the clock was set back");
    }

    #[test]
    fn frequency_rises_slower_and_slower_and_falls_with_time() {
        let (mut access, mut random) = (Access::first(Tracking::Frequency, at(0)), Random::new(3));
        assert_eq!(access.frequency(at(0)), 5);
        let mut after = Vec::new();
        for uses in 1..=100_000 {
            access = access.used(Tracking::Frequency, at(0), &mut random);
            if [100, 10_000, 100_000].contains(&uses) {
                after.push(access.frequency(at(0)));
            }
        }
        // Redis documents about 10 after 100 uses, 18 to 49 after 10,000 and 142 after 100,000 for its factor of 10.
        assert!((7..=14).contains(&after[0]), "{after:?}");
        assert!((35..=60).contains(&after[1]), "{after:?}");
        assert!((125..=160).contains(&after[2]), "{after:?}");
        assert_eq!(access.frequency(at(7 * 60)), after[2] - 7);
        assert_eq!(access.frequency(at(300 * 60)), 0);
    }

    #[test]
    fn the_age_of_the_last_use_survives_the_wrap_of_24_bits() {
        let (now, mut random) = (at(0), Random::new(1));
        let access = Access::first(Tracking::Density { age: 0xffff_fffe }, now);
        let access = access.used(Tracking::Density { age: 0xffff_ffff }, now, &mut random);
        assert_eq!((access.uses(), access.aged(4)), (2, 5));
    }
}
