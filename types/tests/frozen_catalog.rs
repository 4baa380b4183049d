//! Tests the JSON of catalog records. A record that does not use a newer field must be stored in
//! the same form as by earlier versions.

use types::schema::{Namespace, ScramVerifier, User};
use types::temporary::TemporarySession;

#[test]
fn a_user_without_a_scram_verifier_is_stored_as_before() {
    let stored = r#"{"name":"alice","role":"user","email":null,"password_hash":"$argon2id$a",
        "tokens_valid_from":1,"created_at":2,"updated_at":3}"#;
    let stored: String = stored.split_whitespace().collect();
    let mut alice: User = serde_json::from_str(&stored).expect("is readable");
    assert_eq!(alice.scram, None);
    assert_eq!(serde_json::to_string(&alice).expect("JSON"), stored);

    let text = "SCRAM-SHA-256$1:a$b:c";
    alice.scram = Some(ScramVerifier(text.to_owned()));
    assert!(!format!("{alice:?}").contains("SCRAM"), "{alice:?}");
    let json = serde_json::to_string(&alice).expect("JSON");
    assert!(json.contains(&format!(r#""scram":"{text}""#)), "{json}");
    assert_eq!(serde_json::from_str::<User>(&json).ok(), Some(alice));
}

#[test]
fn only_temporary_namespaces_have_a_session() {
    let stored = r#"{"id":3,"name":"app","created_at":2}"#;
    let mut namespace: Namespace = serde_json::from_str(stored).expect("is readable");
    assert_eq!(namespace.session, None);
    assert_eq!(serde_json::to_string(&namespace).expect("JSON"), stored);
    namespace.session = Some(TemporarySession {
        user: "alice".to_owned(),
    });
    let json = serde_json::to_string(&namespace).expect("JSON");
    assert!(json.ends_with(r#","session":{"user":"alice"}}"#), "{json}");
}
