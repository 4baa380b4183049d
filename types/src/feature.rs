//! The features that need a version of apply.

macro_rules! features {
    ($($(#[$doc:meta])* $name:ident = $version:literal,)*) => {
        /// A command, an effect or a stored form that older builds do not know. A cluster can use
        /// it when all members support its version, see [`crate::command::APPLY_VERSION`]. Features
        /// up to [`crate::command::APPLY_VERSION_MIN`] are listed only if old data depends on them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$doc])* $name,)*
        }

        impl Feature {
            /// Returns the first version of apply that has the feature. It never changes.
            pub const fn version(self) -> u32 {
                match self {
                    $(Feature::$name => $version,)*
                }
            }
        }

        const _: () = { $(assert!($version <= crate::command::APPLY_VERSION);)* };
    };
}

impl Feature {
    /// Returns true if this version of apply has the feature.
    pub const fn is_in(self, apply_version: u32) -> bool {
        apply_version >= self.version()
    }
}

features! {
    /// Idempotency keys also expire by lease time.
    KeysByLeaseTime = 3,
    /// The state stores its version, and entries have the highest one that all members support.
    /// Earlier entries have the lowest version that supports their commands.
    StoredVersion = 3,
    /// A step of a job replaces the entries of an index that is not UNIQUE. Earlier, it keeps
    /// entries that exist already, and has to look for each of them.
    ReplacedEntries = 9,
    /// `Write` stores the log index of the last write to each table.
    LastWrites = 11,
    /// `Write` adds to the change logs of tables.
    ChangeLogs = 11,
    /// Segments have a releaser. A cumulative `Ack` skips the messages that another consumer has
    /// released.
    Releasers = 11,
    /// Groups with options, dead letters, scheduled and published messages, `Fence`, the keys of
    /// `RouteTarget` and the verdicts of `Nack`. Released messages do not count towards a group's
    /// limit of messages in flight.
    Queues = 11,
    /// A claim obeys its `max_bytes`.
    ClaimBytes = 12,
    /// A release can count the failure of an undeliverable message.
    Undeliverable = 12,
    /// Groups count the messages that are removed before they are done.
    MissedMessages = 12,
    /// `ArrangeGroup` puts a leased message first among those of its key.
    LeasedFirst = 12,
    /// `TendGroup` repairs options that refer to something dropped.
    RepairedOptions = 12,
    /// The state marks the partitions that have messages of users.
    OwnerMarks = 12,
    /// `Audit` stores its record in its `section`.
    AuditSections = 12,
    /// Messages keep the `writer` and the `traceparent` of their event.
    WritersAndTraces = 12,
    /// Groups keep a history, and count the times of their jobs.
    History = 12,
    /// `Reset` keeps the steps and cancels of unfinished messages, and a signal prefers the message
    /// that waits for it.
    KeptSteps = 13,
    /// `ClearTopic` keeps the steps of the messages whose leases go on.
    LeasedSteps = 13,
    /// `ArrangeGroup` keeps the first message of each key and the position of a reset, and adds no
    /// finished messages.
    KeptPlaces = 13,
    /// `Retain` compares its `seen` with the size of the partition.
    SeenSizes = 13,
    /// A `Write` that deletes a range of scheduled messages also deletes their times.
    ScheduledRanges = 13,
    /// A `Wait` can have several waits, and a wait moves to the end of the steps when it finishes.
    SeveralWaits = 13,
    /// The index of the uses of files, and the subdirectories for their chunks.
    FileUses = 13,
    /// A lease keeps the hash of its claim's id.
    ClaimHashes = 14,
    /// A dead letter that returns is a child again, and reopens its outcome. The outcomes for a
    /// dead parent are stored beside its mark.
    RevivedChildren = 14,
    /// A dead letter without steps counts as returned when its message ends again after a `Reset`.
    ResetLetters = 14,
    /// `Notify` is refused if it may have missed a job.
    CompleteSearches = 14,
    /// The refusal of a `Spawn` in a full family has a reason of its own.
    FullFamilies = 14,
    /// `Redrive` is refused if an earlier command of its envelope has ended one of its letters.
    EndedLetters = 14,
    /// A stored response has the counts of its signals and cancels.
    StoredCounts = 14,
    /// The records of logins that a logout has ended. Older members would accept their tokens.
    Logouts = 15,
    /// Default privileges that make new tables public.
    PublicDefaults = 15,
    /// The record of the last writer of a SHARED row whose scheduled message waits.
    ScheduledWriters = 15,
    /// DISABLE TRIGGER ALL suspends the foreign keys of a table.
    SuspendedKeys = 15,
    /// A dead job stays in its group with its steps, and a child's outcome follows the child until
    /// it is done. Earlier, the mark of the dead letter has the steps.
    DeadJobs = 15,
    /// Retention leaves a queue a copy of each message that it has not finished.
    JobCopies = 15,
    /// `Notify` reaches all its jobs or is refused, and obeys its fields from `passes` on.
    WholeCancels = 15,
    /// A cumulative `Ack` covers no lease of another worker.
    OwnLeases = 15,
    /// A claim compares the priorities and the turns of a queue's partitions.
    SharedTurns = 15,
}
