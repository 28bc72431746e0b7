//! The operations about tokens, logins, grants and the audit log.

use model::access::{
    AUTHENTICATE_PATH, ApiToken, AuditPage, AuditRecord, ClaimMapping, DeviceAuthorization,
    GrantsUpdate, Identity, IdentityProvider, IssuedToken, LoginOption, LoginProof, LoginResult,
    ProviderSpec, RECORD_PATH, StackGrants, TokenRequest,
};

use super::operation::{Operation, delete, get, number, one_of, post, text};
use crate::api::{access, audit, login};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get("/access/tokens", access::tokens, "List tokens and sessions")
            .returns::<Vec<ApiToken>>(),
        post("/access/tokens", access::create_token, "Create a token")
            .takes::<TokenRequest>()
            .status(201)
            .returns::<IssuedToken>(),
        delete("/access/tokens/{name}", access::revoke_token, "Revoke a token or a session")
            .status(204),
        get("/access/grants", access::grants, "List what stacks are granted")
            .returns::<Vec<StackGrants>>(),
        post("/access/grants", access::update_grants, "Add and remove grants of a stack")
            .takes::<GrantsUpdate>()
            .status(204),
        get("/access/providers", access::providers, "List identity providers")
            .returns::<Vec<IdentityProvider>>(),
        post("/access/providers", access::set_provider, "Add or replace an identity provider")
            .takes::<ProviderSpec>()
            .status(204),
        delete(
            "/access/providers/{name}",
            access::remove_provider,
            "Remove a provider and end its sessions",
        )
        .status(204),
        post("/access/providers/{name}/map", access::map, "Map claims to a role")
            .takes::<ClaimMapping>()
            .status(204),
        post(
            "/access/providers/{name}/unmap",
            access::unmap,
            "Remove a mapping and end its sessions",
        )
        .takes::<ClaimMapping>()
        .status(204),
        get("/access/session", login::whoami, "The caller's name and roles").returns::<Identity>(),
        delete("/access/session", login::logout, "End the caller's session").status(204),
        get("/login/options", login::options, "The providers to log in with")
            .returns::<Vec<LoginOption>>(),
        get("/login/authorization/{name}", login::authorization_url, "Where a browser logs in")
            .returns::<String>(),
        post("/login/device/{name}", login::start_device_flow, "Begin a device flow")
            .returns::<DeviceAuthorization>(),
        post("/login/token", login::exchange, "Exchange a code or an identity token for a session")
            .takes::<LoginProof>()
            .returns::<LoginResult>(),
        get("/audit", audit::page, "Read the audit log")
            .query(&[
                number("after", 0),
                number("tail", 0),
                text("since"),
                text("until"),
                text("user"),
                text("stack"),
                one_of("outcome", &audit::OUTCOMES),
            ])
            .returns::<AuditPage>(),
        get(AUTHENTICATE_PATH, login::authenticate, "The holder of a bearer token")
            .returns::<Identity>(),
        post(RECORD_PATH, audit::append, "Append to the audit log")
            .takes::<Vec<AuditRecord>>()
            .status(204),
    ]
}
