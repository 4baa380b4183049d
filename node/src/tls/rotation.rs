//! Moves a node to new files for mutual TLS, as far as it loses no other member on the way.
//!
//! The steps are those of a change of the authority, so the files may arrive on the nodes in any
//! order (docs/adr/0048):
//!
//! 1. trust the new authorities beside the current ones;
//! 2. present the new certificate;
//! 3. trust only the new authorities.

use raft::{SharedTls, Tls};
use rustls::pki_types::UnixTime;
use types::ids::NodeId;

use super::fitness::{self, Purpose};
use super::trial::{self, Outcome};
use super::{Acceptor, TlsError, certificates, verifier};

/// The addresses that new files must work with.
#[derive(Default)]
pub struct Addresses {
    /// This node's URL for clients.
    pub http: String,
    /// This node's RPC address.
    pub rpc: String,
    /// Ids and RPC addresses of the other members.
    pub others: Vec<(NodeId, String)>,
}

/// Takes as many steps to `files` as possible. `in_force` are the last files for which the node has
/// taken all steps. Blocks on the network.
///
/// # Errors
/// The reason why the next step is not possible now.
pub fn advance(
    acceptor: &Acceptor,
    shared: &SharedTls,
    files: &Tls,
    in_force: &Tls,
    addresses: &Addresses,
) -> Result<(), TlsError> {
    let current = shared.current();
    if *files == *current {
        return Ok(());
    }
    check_alone(files, &current, addresses)?;
    let authorities = both(&current.authorities, &files.authorities);
    let with_both = |tls: &Tls| Tls {
        authorities: authorities.clone(),
        ..tls.clone()
    };
    let mut reached = with_both(&current);
    let mut result = Ok(());
    for step in [with_both(files), files.clone()] {
        if step != reached {
            result = check_with_others(&step, &reached, in_force, &addresses.others);
            if result.is_err() {
                break;
            }
            reached = step;
        }
    }
    // A change ends this node's connections, and an expired certificate could not open new ones.
    if reached != *current && fitness::check(Purpose::Rpc, &reached.certificate).is_ok() {
        acceptor.replace(&Acceptor::rpc(&reached)?);
        shared.replace(reached);
    }
    result
}

/// Checks what needs no other member.
fn check_alone(files: &Tls, current: &Tls, addresses: &Addresses) -> Result<(), TlsError> {
    Acceptor::rpc(files)?;
    fitness::check(Purpose::Rpc, &files.certificate)?;
    let url = format!("https://{}", addresses.rpc);
    let names_node = |tls: &Tls| fitness::check_name(Purpose::Rpc, &tls.certificate, &url);
    // A single node may have an address that it has never needed.
    match addresses.others.is_empty() && names_node(current).is_err() {
        true => Ok(()),
        false => names_node(files),
    }
}

/// Joins two files of authorities.
fn both(current: &[u8], new: &[u8]) -> Vec<u8> {
    match current.windows(new.len().max(1)).any(|part| part == new) {
        true => current.to_vec(),
        false => [current, b"\n".as_slice(), new].concat(),
    }
}

/// Checks that no member works worse with `step` than with `before`. A member that works with
/// neither is no obstacle, because a node could then never recover from bad files.
fn check_with_others(
    step: &Tls,
    before: &Tls,
    in_force: &Tls,
    others: &[(NodeId, String)],
) -> Result<(), TlsError> {
    let outcomes = trial::run(step, others)?;
    let accepts = |outcome: &Outcome| matches!(outcome, Outcome::Accepted);
    if !outcomes.iter().all(accepts) {
        for (outcome, earlier) in outcomes.iter().zip(trial::run(before, others)?) {
            if let Some(error) = outcome.worse_than(&earlier) {
                return Err(TlsError(error.to_owned()));
            }
        }
    }
    if outcomes.iter().any(accepts) {
        return Ok(());
    }
    for outcome in outcomes {
        if let Outcome::Refused(error) = outcome {
            return Err(TlsError(error));
        }
    }
    // No member has given a verdict. Assume that their files are like those in force, unless these
    // are unusable, for example because all certificates have expired.
    let theirs = match !others.is_empty() && trusts(in_force, in_force).is_ok() {
        true => in_force,
        false => step,
    };
    let checked = trusts(theirs, step).and_then(|()| trusts(step, theirs));
    checked.map_err(|error| {
        TlsError(format!(
            "the certificate and the authorities do not match each other or the current ones, and \
             no other member has accepted them: {error}"
        ))
    })
}

/// Checks that the authorities of `called` accept the certificate of `caller`.
fn trusts(called: &Tls, caller: &Tls) -> Result<(), TlsError> {
    let chain = certificates("--rpc-tls-cert", &caller.certificate)?;
    let (first, issuers) = chain.split_first().expect("a chain is never empty");
    let verifier = verifier(&called.authorities)?;
    let verified = verifier.verify_client_cert(first, issuers, UnixTime::now());
    verified.map(drop).map_err(|e| TlsError(e.to_string()))
}
