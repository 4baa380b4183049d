//! The features that need a version of apply.

macro_rules! features {
    ($($(#[$doc:meta])* $name:ident = $version:literal,)*) => {
        /// A command, an effect or a stored form that older builds do not know. A cluster can use
        /// it when all members support its version, see [`crate::command::APPLY_VERSION`].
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
    /// `CompareDigest`.
    Digests = 2,
    /// `UseGroup` and `ExpireGroup`.
    IdleGroups = 3,
    /// Idempotency keys also expire by lease time.
    KeysByLeaseTime = 3,
    /// The state stores its version, and entries have the highest one that all members support.
    /// Earlier entries have the lowest version that supports their commands.
    StoredVersion = 3,
    /// `JobStep`.
    Jobs = 4,
    /// `RequireVersion`.
    RequiredVersions = 5,
    /// Sequences, and `AdvanceSequence`.
    Sequences = 5,
    /// `Write` can have the keys of files.
    Files = 5,
    /// Grants.
    Grants = 5,
    /// Lengths of text, constraints, generated columns, views, rows that expire, and indexes with
    /// expressions, with an order or with a condition.
    Constraints = 5,
    /// Jobs change types. An older leader would continue such a job as an UPDATE, and lose the
    /// values that were copied before.
    RetypingJobs = 5,
    /// The expectation `RangeUnchanged`.
    ExpectedRanges = 6,
    /// Random UUIDs as defaults.
    RandomUuids = 6,
    /// Enum types, arrays, NUMERIC, the precision of times, expressions as defaults, jobs that add
    /// a primary key or load a table, and temporary tables.
    EnumsAndArrays = 7,
    /// Domains.
    Domains = 8,
    /// INTERVAL, also as the type of an indexed expression.
    Intervals = 8,
    /// Infinite dates, times and numbers, and NaN.
    Infinity = 8,
    /// Jobs have a time zone.
    ZonesOfJobs = 8,
    /// MATCH FULL, DEFERRABLE and NOT VALID.
    ConstraintOptions = 8,
    /// A step of a job replaces the entries of an index that is not UNIQUE. Earlier, it keeps
    /// entries that exist already, and has to look for each of them.
    ReplacedEntries = 9,
    /// NULLS NOT DISTINCT, `ON DELETE SET NULL (columns)` and GIN indexes.
    NullOptions = 9,
    /// Arrays with several dimensions.
    Dimensions = 9,
    /// The types of network addresses.
    NetworkAddresses = 9,
    /// Jobs change the type of a column that foreign keys use.
    RetypedKeys = 10,
    /// The values of JSONB columns are normalized. In indexes, EXTRACT returns a NUMERIC and `->>`
    /// keeps the text of JSON.
    Jsonb = 10,
    /// Composite types.
    Composites = 10,
    /// Columns that are arrays of an enum type.
    EnumArrays = 10,
    /// WITH CHECK OPTION.
    CheckOptions = 10,
    /// TIME WITH TIME ZONE.
    TimeTz = 10,
    /// NUMERIC with a scale below 0 or above its precision.
    AnyScale = 10,
    /// A change of a definition keeps its comments.
    Comments = 10,
    /// CHECK constraints that depend on the session or the time.
    SessionChecks = 10,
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
    /// Files that belong to several tables.
    CopiedFiles = 11,
    /// The API keys of users.
    ApiKeys = 11,
    /// The type VECTOR.
    Vectors = 11,
    /// Staged envelopes.
    Staging = 11,
    /// The expectation `Value`.
    ExpectedValues = 11,
    /// The system's default isolation level.
    DefaultIsolation = 11,
    /// Forwarded parameters carry their type.
    TypedParameters = 11,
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
    /// `CountMessages`, and the limits of topics.
    MessageLimits = 12,
    /// `Purge` and its jobs. Groups skip the messages that it has erased.
    Purge = 12,
    /// `UseBytes` and `CountBytes`. `Write` counts the bytes of users if one has a limit.
    UserBytes = 12,
    /// The settings of a name, such as NOLOGIN.
    UserSettings = 12,
    /// Closed namespaces and default privileges.
    PrivateDefaults = 12,
    /// Policies.
    Policies = 12,
    /// Triggers.
    Triggers = 12,
    /// Tables with `durable = false`.
    MemoryTables = 12,
    /// The types of text search.
    TextSearch = 12,
    /// Partial GIN indexes, and JSONB in other indexes.
    JsonbIndexes = 12,
    /// Jobs change the type of a text column that foreign keys use, and compare its values with the
    /// old ones.
    RetypedTextKeys = 12,
    /// `StoreStep`, `Wait`, `Notify`, and the group option `user_signals`.
    Steps = 12,
    /// Groups keep a history, and count the times of their jobs.
    History = 12,
    /// Cron schedules.
    Schedules = 12,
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
    /// Stale indexes, and the jobs that rebuild them.
    StaleIndexes = 13,
    /// The diff of an UPDATE without the old row. Builds with this feature accept it in entries of
    /// any version, because earlier builds have proposed it and then stopped.
    DiffsWithoutOldRow = 13,
    /// The setting `user_log_bytes_per_hour`.
    UserLogBytes = 13,
    /// Version 2026f of the time zone database.
    Zones2026f = 13,
    /// The system's default for `json_as_json`.
    JsonAsJson = 13,
    /// A `Wait` can have several waits, and a wait moves to the end of the steps when it finishes.
    SeveralWaits = 13,
    /// The list of allowed statements, and `user_statements`.
    AllowList = 13,
    /// The jobs of EXECUTE AS EVERY USER.
    EveryUser = 13,
    /// The index of the uses of files, and the subdirectories for their chunks.
    FileUses = 13,
    /// `Spawn`, the result of an `Ack`, and waits for children.
    Children = 13,
    /// The group option `max_in_flight_per_user`, and fractions in `max_per_second`.
    Shares = 13,
    /// The group options `wake_url` and `wake_secret`.
    WakeUps = 13,
    /// Indexes of texts and vectors that have entries, and `CatchUp`.
    SearchIndexes = 13,
    /// The setting `files_to`, and the records of files in buckets.
    FilesTo = 13,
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
    /// The tenants and priorities of messages, and the group options for tenants.
    Tenants = 14,
    /// The policies of topics.
    TopicPolicies = 14,
    /// The `note` of a `StoreStep`.
    StepNotes = 14,
    /// The value `all` as the system's default for `json_as_json`.
    JsonAsJsonAll = 14,
    /// RAISE EXCEPTION in the functions of triggers.
    RaisingTriggers = 14,
    /// Stored expressions with `ulid_at`, with quoted names of built-in types, or with arithmetic
    /// on a time and NULL. Also statements with more than 1,000 operators or 10,000 parameters.
    NewExpressions = 14,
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
