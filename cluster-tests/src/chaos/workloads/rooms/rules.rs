//! The invariant of W15: while users are out of a room, they neither post in it nor get a message
//! of it that was committed after their removal.
//!
//! Log indexes order the commits. Commits with the same index, and those whose outcome is unknown,
//! prove nothing.

use std::collections::BTreeMap;

/// A user joins or leaves a room. Each change is sent after the one before it has committed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub user: &'static str,
    pub room: i64,
    pub joins: bool,
    /// Log index of the commit, if it is known.
    pub index: Option<u64>,
}

/// A message whose commit was acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Post {
    pub id: i64,
    pub author: &'static str,
    pub room: i64,
    /// Log index of the commit.
    pub index: u64,
}

/// A message that a user has got.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sighting {
    pub user: &'static str,
    pub id: i64,
    /// The kind of request that returned the message.
    pub by: &'static str,
    /// Number of changes that had been sent when the message arrived. No later one can be the
    /// reason why the user got it.
    pub changes_sent: usize,
}

/// Returns a counterexample for each violation. `changes` are in the order in which they were sent.
pub(super) fn violations(changes: &[Change], posts: &[Post], seen: &[Sighting]) -> Vec<String> {
    let mut found = Vec::new();
    for post in posts {
        // The changes that may have committed before the message, or together with it.
        let is_later = |change: &Change| change.index.is_some_and(|index| index > post.index);
        let earlier = changes.iter().position(is_later).unwrap_or(changes.len());
        if let Some(index) = removal(&changes[..earlier], post.author, post) {
            found.push(format!(
                "rooms: {post:?} was committed after its author's removal at log index {index}"
            ));
        }
    }
    let posts: BTreeMap<i64, &Post> = posts.iter().map(|post| (post.id, post)).collect();
    for sighting in seen {
        let Sighting { user, by, .. } = sighting;
        if let Some(post) = posts.get(&sighting.id)
            && let Some(index) = removal(&changes[..sighting.changes_sent], user, post)
        {
            found.push(format!(
                "rooms: {user} was removed at log index {index} and had not rejoined, but {by} \
                 returned {post:?}"
            ));
        }
    }
    found
}

/// Returns the log index of the last of these changes for a user and the room of a message, if that
/// is a removal which was committed before the message.
fn removal(changes: &[Change], user: &str, post: &Post) -> Option<u64> {
    let is_meant = |change: &&Change| change.user == user && change.room == post.room;
    let last = changes.iter().rfind(is_meant)?;
    last.index
        .filter(|index| !last.joins && *index < post.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the changes by which ann leaves room 1 and joins it again.
    fn absence(left: Option<u64>, rejoined: Option<u64>) -> [Change; 2] {
        [(false, left), (true, rejoined)].map(|(joins, index)| Change {
            user: "ann",
            room: 1,
            joins,
            index,
        })
    }

    fn post(author: &'static str, room: i64, index: u64) -> [Post; 1] {
        [Post {
            id: 7,
            author,
            room,
            index,
        }]
    }

    #[test]
    fn a_post_between_removal_and_return_is_found() {
        let changes = absence(Some(10), Some(20));
        let found = |changes: &[Change], post: [Post; 1]| violations(changes, &post, &[]).len();
        for (index, expected) in [(9, 0), (10, 0), (11, 1), (19, 1), (20, 0), (21, 0)] {
            assert_eq!(found(&changes, post("ann", 1, index)), expected, "{index}");
        }
        assert_eq!(found(&changes[..1], post("ann", 1, 21)), 1);
        assert_eq!(found(&changes, post("bob", 1, 15)), 0);
        assert_eq!(found(&changes, post("ann", 2, 15)), 0);
        assert_eq!(found(&absence(None, Some(20)), post("ann", 1, 15)), 0);
        assert_eq!(found(&absence(Some(10), None), post("ann", 1, 15)), 0);
    }

    #[test]
    fn a_later_message_that_arrives_before_the_return_is_found() {
        let found = |left: Option<u64>, posts: &[Post], changes_sent: usize| {
            let sighting = Sighting {
                user: "ann",
                id: 7,
                by: "a query",
                changes_sent,
            };
            violations(&absence(left, Some(20)), posts, &[sighting]).len()
        };
        assert_eq!(found(Some(10), &post("bob", 1, 15), 1), 1);
        // A user who has rejoined may read what was posted meanwhile.
        assert_eq!(found(Some(10), &post("bob", 1, 15), 2), 0);
        // A message from before the removal may arrive late.
        assert_eq!(found(Some(10), &post("bob", 1, 9), 1), 0);
        assert_eq!(found(Some(10), &post("bob", 2, 15), 1), 0);
        assert_eq!(found(None, &post("bob", 1, 15), 1), 0);
        assert_eq!(found(Some(10), &[], 1), 0);
    }
}
