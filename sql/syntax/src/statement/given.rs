//! Values in statements about topics and users. Each is a literal, or a parameter such as `$1`.
//! Parameters in SQL expressions are handled elsewhere, by the query engine.

use std::str::FromStr;

use types::cell::to_text;
use types::limits::PARAMS_MAX;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result};

use super::{
    Ack, AckTarget, AlterUser, ExecuteAs, HiddenText, LeasedMessage, Pause, Statement, UserChange,
};
use crate::param::Param;

const TEXT: DataType = DataType::Text;
const NUMBER: DataType = DataType::BigInt;
const JSON: DataType = DataType::Json;

/// A text or a number that is given as a literal or as a parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Given<T> {
    /// The value of the literal.
    Value(T),
    /// The number of the parameter, from 1.
    Param(usize),
}

impl<T: Clone> Given<T> {
    /// Returns the value. `what` describes it in the error for a parameter that does not have the
    /// right type.
    ///
    /// # Errors
    /// `INVALID_PARAMETER` if the parameter does not exist, is NULL, or has another type.
    pub fn get(&self, params: &[Param], what: &str) -> Result<T>
    where
        T: FromStr,
    {
        self.get_as(params, what, |value: T| value)
    }

    /// Same as [`Given::get`], but also converts the value of a parameter.
    pub fn get_as<V: FromStr>(
        &self,
        params: &[Param],
        what: &str,
        of: impl FnOnce(V) -> T,
    ) -> Result<T> {
        let number = match self {
            Given::Value(value) => return Ok(value.clone()),
            Given::Param(number) => *number,
        };
        let found: Option<V> = match number
            .checked_sub(1)
            .and_then(|at| params.get(at))
            .map(|param| &param.value)
        {
            None => return Err(invalid(format!("there is no parameter ${number}"))),
            Some(Value::Null) => None,
            Some(Value::Text(text)) => text.parse().ok(),
            Some(other) => to_text(other).parse().ok(),
        };
        let found = found.ok_or_else(|| invalid(format!("${number} is not a valid {what}")));
        found.map(of)
    }

    /// Returns true if this is a parameter whose value is NULL.
    pub fn is_null(&self, params: &[Param]) -> bool {
        let at = self.number().and_then(|number| number.checked_sub(1));
        let param = at.and_then(|at| params.get(at));
        param.is_some_and(|param| param.value.is_null())
    }

    /// Returns the number of the parameter, or `None` for a literal.
    pub fn number(&self) -> Option<usize> {
        match self {
            Given::Value(_) => None,
            Given::Param(number) => Some(*number),
        }
    }

    /// Returns the number and the type of the parameter.
    fn param(&self, data_type: DataType) -> Option<(usize, DataType)> {
        self.number().map(|number| (number, data_type))
    }
}

/// Returns the number of the parameter `name`.
///
/// # Errors
/// `INVALID_PARAMETER` if it is not `$` and a number from 1 to [`PARAMS_MAX`].
pub fn param_number(name: &str) -> Result<usize> {
    let digits = name.strip_prefix('$');
    match digits.and_then(|digits| digits.parse().ok()) {
        Some(number) if (1..=PARAMS_MAX).contains(&number) => Ok(number),
        _ => Err(invalid(format!(
            "{name} is not a parameter; parameters are $1, $2, up to ${PARAMS_MAX}"
        ))),
    }
}

impl ExecuteAs {
    /// Returns the user whose rows the statement reads and writes.
    ///
    /// # Errors
    /// Those of [`Given::get`].
    pub fn user(&self, params: &[Param]) -> Result<String> {
        self.user.get(params, "user's id")
    }
}

impl Ack {
    /// Returns the number and the type of each value that is a parameter.
    fn params(&self) -> Vec<Option<(usize, DataType)>> {
        let mut found = vec![self.group.param(TEXT), self.partition.param(NUMBER)];
        match &self.what {
            AckTarget::Upto(offset) => found.push(offset.param(NUMBER)),
            AckTarget::Lease { id, offsets } => {
                found.push(id.param(TEXT));
                found.push(optional(self.result.as_ref(), JSON));
                found.extend(offsets.iter().map(|offset| offset.param(NUMBER)));
            }
        }
        found
    }
}

impl LeasedMessage {
    /// Returns the number and the type of each value that is a parameter, followed by `more`.
    fn params(&self, more: &[Option<(usize, DataType)>]) -> Vec<Option<(usize, DataType)>> {
        let own = [
            self.lease.group.param(TEXT),
            self.lease.lease_id.param(TEXT),
            optional(self.offset.as_ref(), NUMBER),
        ];
        [&own[..], more].concat()
    }
}

impl UserChange {
    /// Returns the number and the type of the parameter that the change has.
    fn param(&self) -> Option<(usize, DataType)> {
        match self {
            UserChange::Password(text) | UserChange::Email(Some(text)) => text.param(TEXT),
            _ => None,
        }
    }
}

fn optional<T: Clone>(given: Option<&Given<T>>, data_type: DataType) -> Option<(usize, DataType)> {
    given?.param(data_type)
}

fn invalid(message: String) -> Error {
    Error::new(ErrorCode::InvalidParameter, message)
}

impl Statement {
    /// Returns the number of the parameter that is a password.
    pub fn password_param(&self) -> Option<usize> {
        match self {
            Statement::CreateUser(create) => create.password.as_ref()?.number(),
            Statement::AlterUser(AlterUser {
                change: UserChange::Password(password),
                ..
            }) => password.number(),
            _ => None,
        }
    }

    /// Returns the highest number of the parameters that [`Statement::given_params`] returns, or 0.
    pub fn highest_given(&self) -> usize {
        let numbers = self.given_params().into_iter().map(|(number, _)| number);
        numbers.max().unwrap_or(0)
    }

    /// Returns the numbers and types of the parameters that are given instead of literals.
    /// Parameters in expressions are not included.
    pub fn given_params(&self) -> Vec<(usize, DataType)> {
        let found = match self {
            Statement::ExecuteAs(execute) => vec![execute.user.param(TEXT)],
            Statement::CreateUser(create) => vec![
                create.name.param(TEXT),
                optional(create.password.as_ref(), TEXT),
                optional(create.email.as_ref(), TEXT),
            ],
            Statement::AlterUser(alter) => vec![alter.name.param(TEXT), alter.change.param()],
            Statement::DropUsers(drop) => drop.names.iter().map(|of| of.param(TEXT)).collect(),
            Statement::SetMessageLimit(set) => vec![optional(set.user.as_ref(), TEXT)],
            Statement::ChangeSchedule(change) => {
                change.clauses.values().map(|of| of.param(TEXT)).collect()
            }
            Statement::Consume(consume) => {
                let options = consume.options.clone().unwrap_or_default();
                vec![
                    optional(consume.partition.as_ref(), NUMBER),
                    optional(consume.group.as_ref(), TEXT),
                    consume.from.param(NUMBER),
                    consume.limit.param(NUMBER),
                    optional(options.timeout_seconds.as_ref(), NUMBER),
                    optional(options.lease_seconds.as_ref(), NUMBER),
                ]
            }
            Statement::Fence(fence) => vec![fence.group.param(TEXT), fence.lease_id.param(TEXT)],
            Statement::Extend(extend) => vec![
                extend.group.param(TEXT),
                extend.lease_id.param(TEXT),
                optional(extend.lease_seconds.as_ref(), NUMBER),
            ],
            Statement::Redrive(redrive) => {
                let mut found = vec![
                    optional(redrive.group.as_ref(), TEXT),
                    optional(redrive.partition.as_ref(), NUMBER),
                ];
                found.extend(redrive.offsets.iter().map(|offset| offset.param(NUMBER)));
                found
            }
            Statement::DefineGroup(define) => vec![
                define.group.param(TEXT),
                optional(HiddenText::given(&define.changes.wake_url), TEXT),
                optional(HiddenText::given(&define.changes.wake_secret), TEXT),
                match &define.changes.pause {
                    Some(Pause::Until(until)) => until.param(DataType::Timestamp),
                    _ => None,
                },
            ],
            Statement::Ack(ack) => ack.params(),
            Statement::Nack(nack) => {
                let mut found = vec![
                    nack.group.param(TEXT),
                    nack.partition.as_ref().and_then(|of| of.param(NUMBER)),
                    nack.lease_id.param(TEXT),
                    nack.delay_ms.param(NUMBER),
                    optional(nack.options.error.as_ref(), TEXT),
                    optional(nack.options.count_attempt.as_ref(), DataType::Boolean),
                    optional(nack.options.reject.as_ref(), DataType::Boolean),
                ];
                found.extend(nack.offsets.iter().map(|offset| offset.param(NUMBER)));
                found
            }
            Statement::ResetGroup(reset) => vec![
                reset.group.param(TEXT),
                reset.partition.as_ref().and_then(|of| of.param(NUMBER)),
                reset.to.param(NUMBER),
            ],
            Statement::DropGroup(drop) => vec![drop.group.param(TEXT)],
            other => other.params_of_steps(),
        };
        found.into_iter().flatten().collect()
    }

    /// Returns the parameters of a statement about steps, signals or cancels.
    fn params_of_steps(&self) -> Vec<Option<(usize, DataType)>> {
        match self {
            Statement::StoreStep(step) => {
                let more = [
                    step.name.param(TEXT),
                    step.result.param(JSON),
                    optional(step.note.as_ref(), TEXT),
                ];
                step.message.params(&more)
            }
            Statement::Spawn(of) => {
                let more = [
                    of.name.param(TEXT),
                    of.group.param(TEXT),
                    of.payload.param(JSON),
                ];
                of.message.params(&more)
            }
            Statement::ShowSteps(message) => message.params(&[]),
            Statement::Wait(wait) => {
                let more = wait.waits.iter().flat_map(|of| {
                    [
                        of.name.param(TEXT),
                        optional(of.signal.as_ref(), TEXT),
                        optional(of.children.as_ref(), JSON),
                        optional(of.timeout_ms.as_ref(), NUMBER),
                    ]
                });
                wait.message.params(&more.collect::<Vec<_>>())
            }
            Statement::ShowCancelled(show) => vec![
                show.group.param(TEXT),
                optional(show.after.as_ref(), NUMBER),
                optional(show.timeout_seconds.as_ref(), NUMBER),
            ],
            Statement::Notify(notify) | Statement::ShowJobs(notify) => {
                let signal = notify.signal.as_ref();
                let more = [
                    signal.and_then(|signal| signal.name.param(TEXT)),
                    signal.and_then(|signal| optional(signal.value.as_ref(), JSON)),
                    optional(notify.user.as_ref(), TEXT),
                    optional(notify.exact.as_ref(), DataType::Boolean),
                ];
                let key = notify.key.iter().map(|part| part.param(TEXT));
                key.chain(more).collect()
            }
            _ => Vec::new(),
        }
    }
}
