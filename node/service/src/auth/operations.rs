//! The operations under `/v1/api/auth`.

use api::{auth as body, paths};

use super::AuthService;
use super::tokens::FileAddress;
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json, NoBody};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};

/// Checks a user's password and returns tokens.
pub struct Login;

impl Handler for Login {
    const OPERATION: &'static Operation = &Operation {
        number: 9,
        name: "login",
        summary: "Get tokens for a user and a password",
        routes: &[Route::post(paths::AUTH_LOGIN)],
        access: Access::Anyone,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = AuthService;
    type Request = Json<body::LoginRequest>;
    type Reply = body::LoginResponse;

    async fn run(
        service: &AuthService,
        Json(request): Json<body::LoginRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<body::LoginResponse> {
        Ok(service.login(&request, context.call).await?)
    }
}

/// Returns new tokens for a refresh token.
pub struct Refresh;

impl Handler for Refresh {
    const OPERATION: &'static Operation = &Operation {
        number: 10,
        name: "refresh",
        summary: "Get new tokens for a refresh token, which is sent as the bearer token",
        routes: &[Route::post(paths::AUTH_REFRESH)],
        access: Access::RefreshToken,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = AuthService;
    type Request = NoBody;
    type Reply = body::LoginResponse;

    async fn run(
        service: &AuthService,
        _: NoBody,
        context: CallContext<'_>,
    ) -> HandlerResult<body::LoginResponse> {
        Ok(service.refresh(context.call).await?)
    }
}

/// Ends the login whose token is sent.
pub struct Logout;

impl Handler for Logout {
    const OPERATION: &'static Operation = &Operation {
        number: 11,
        name: "logout",
        summary: "End the login whose access token or refresh token is sent as the bearer token",
        routes: &[Route::post(paths::AUTH_LOGOUT)],
        access: Access::AnyLogin,
        served_by: ServedBy::Any,
        retry: Retry::Always,
    };
    type Service = AuthService;
    type Request = NoBody;
    type Reply = body::LogoutResponse;

    async fn run(
        service: &AuthService,
        _: NoBody,
        context: CallContext<'_>,
    ) -> HandlerResult<body::LogoutResponse> {
        service.logout(context.call).await
    }
}

/// Returns the account that the token belongs to.
pub struct Me;

impl Handler for Me {
    const OPERATION: &'static Operation = &Operation {
        number: 12,
        name: "me",
        summary: "Get the user that the token belongs to",
        routes: &[Route::get(paths::AUTH_ME)],
        access: Access::AnyUser,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = AuthService;
    type Request = NoBody;
    type Reply = body::MeResponse;

    async fn run(
        service: &AuthService,
        _: NoBody,
        context: CallContext<'_>,
    ) -> HandlerResult<body::MeResponse> {
        Ok(service.me(context.call).await?)
    }
}

/// Returns whether the server still needs its first set-up.
pub struct AuthStatus;

impl Handler for AuthStatus {
    const OPERATION: &'static Operation = &Operation {
        number: 13,
        name: "auth_status",
        summary: "Check whether the server needs its setup",
        routes: &[Route::get(paths::AUTH_STATUS)],
        access: Access::Anyone,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = AuthService;
    type Request = NoBody;
    type Reply = body::AuthStatusResponse;

    async fn run(
        service: &AuthService,
        _: NoBody,
        context: CallContext<'_>,
    ) -> HandlerResult<body::AuthStatusResponse> {
        Ok(service.status(context.call).await?)
    }
}

/// Sets a password for `root`, which has none yet, and creates a user with role dba.
pub struct Setup;

impl Handler for Setup {
    const OPERATION: &'static Operation = &Operation {
        number: 14,
        name: "setup",
        summary: "Set up a server whose user root has no password",
        routes: &[Route::post(paths::AUTH_SETUP)],
        access: Access::Anyone,
        served_by: ServedBy::Leader,
        retry: Retry::IfNotApplied,
    };
    type Service = AuthService;
    type Request = Json<body::SetupRequest>;
    type Reply = body::SetupResponse;

    async fn run(
        service: &AuthService,
        Json(request): Json<body::SetupRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<body::SetupResponse> {
        service.setup(request, context.call).await
    }
}

/// Returns a ticket, with which a browser opens the stream of a table.
pub struct Ticket;

impl Handler for Ticket {
    const OPERATION: &'static Operation = &Operation {
        number: 48,
        name: "ticket",
        summary: "Get a short-lived ticket for the URL of a table's stream",
        routes: &[Route::post(paths::AUTH_TICKET)],
        access: Access::AnyUser,
        served_by: ServedBy::ThisNode,
        retry: Retry::Always,
    };
    type Service = AuthService;
    type Request = NoBody;
    type Reply = body::TicketResponse;

    async fn run(
        service: &AuthService,
        _: NoBody,
        context: CallContext<'_>,
    ) -> HandlerResult<body::TicketResponse> {
        Ok(service.ticket(context.call, None).await?)
    }
}

/// Returns a ticket, with which a browser downloads one file. Only the download checks that the
/// file exists and that the user may read it.
pub struct FileTicket;

impl Handler for FileTicket {
    const OPERATION: &'static Operation = &Operation {
        number: 70,
        name: "file_ticket",
        summary: "Get a short-lived ticket for the URL of one file",
        routes: &[Route::post(paths::AUTH_FILE_TICKET)],
        access: Access::AnyUser,
        served_by: ServedBy::ThisNode,
        retry: Retry::Always,
    };
    type Service = AuthService;
    type Request = Json<body::FileTicketRequest>;
    type Reply = body::TicketResponse;

    async fn run(
        service: &AuthService,
        Json(file): Json<body::FileTicketRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<body::TicketResponse> {
        let names = [&file.namespace, &file.table, &file.sub, &file.id].map(String::as_str);
        let address = FileAddress::new(names, file.user_id.as_deref());
        Ok(service.ticket(context.call, Some(address)).await?)
    }
}
