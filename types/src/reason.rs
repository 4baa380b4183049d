//! The reasons that tell errors with the same code apart.

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// A case of an error code to which a program may react in its own way.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum ErrorReason {
            $($(#[$doc])* $name,)*
        }

        impl ErrorReason {
            /// All reasons.
            pub const ALL: &[ErrorReason] = &[$(ErrorReason::$name),*];

            /// Returns the reason as clients see it.
            pub const fn as_str(self) -> &'static str {
                match self { $(ErrorReason::$name => $text,)* }
            }

            /// Parses the text of a reason. Returns `None` if this build does not know it.
            pub fn from_str_opt(text: &str) -> Option<ErrorReason> {
                match text { $($text => Some(ErrorReason::$name),)* _ => None }
            }
        }
    };
}

reasons! {
    /// The user has reached `user_max_bytes`.
    UserMaxBytes = "USER_MAX_BYTES",
    /// A value, a row, a transaction or another object is too large.
    SizeLimit = "SIZE_LIMIT",
    /// A job has too many unfinished descendants.
    UnfinishedDescendants = "UNFINISHED_DESCENDANTS",
    /// The user has reached the limit of a topic.
    MessageLimit = "MESSAGE_LIMIT",
    /// The user has reached `user_log_bytes_per_hour`.
    UserLogBytes = "USER_LOG_BYTES",
    /// The caller does too much at once, or too often.
    CallerLimit = "CALLER_LIMIT",
    /// A member does not support the feature yet.
    UpgradePending = "UPGRADE_PENDING",
    /// The idempotency key belongs to another request.
    KeyReused = "KEY_REUSED",
    /// `user_statements = 'listed'` does not allow the request.
    NotListed = "NOT_LISTED",
}
