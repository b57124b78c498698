//! Requests about join tokens, the certificates of nodes, and the authorities.
//! A token appears only in the response to the request that created it. No response has a private key.

use std::collections::BTreeSet;

use tenure_admin::{self as api, CreateJoinToken, NewJoinToken, reason};
use tenure_control_model::{
    AuthorityState, Change, Expect, Identity, JoinToken, JoinTokenId, Purpose, Revision, Role, Write,
};
use tenure_identity::Fingerprint;
use tenure_types::{NodeName, NodeRole, WallTime};

use crate::identity::revoke;
use crate::service::{Answer, ApiError, Body, Call, Code, Decision, PAGED, Paging, Reply, Request, Scope, Shape};
use crate::show;
use crate::view::{View, new_id};

/// Maximum number of valid join tokens.
const VALID_TOKENS_MAX: usize = 100;

const EXPIRES_IN_SECONDS_DEFAULT: u64 = 3600;

pub(crate) const CREATE_TOKEN: Request = Request {
    name: "create_join_token",
    doc: "Creates a join token.\n\n\
          Any number of nodes can join with it, and get the rights of their role, which can include the data of all tenants. The response is the only one that \
          contains the token.",
    body: Body::Optional(Shape::of::<CreateJoinToken>()),
    replies: &[Reply::of::<NewJoinToken>(201, "Created.")],
    run: |call| Box::pin(call.decide(|view| create_token(call, view))),
    ..Request::change(Role::Admin, Scope::Platform)
};

fn create_token(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let asked: CreateJoinToken = call.read()?;
    let seconds = asked.expires_in_seconds.unwrap_or(EXPIRES_IN_SECONDS_DEFAULT);
    let expires_at =
        (seconds > 0).then(|| WallTime::from_unix_millis(view.now.as_unix_millis().saturating_add(seconds * 1000)));
    if call
        .key
        .expires_at
        .is_some_and(|end| expires_at.is_none_or(|of_token| of_token > end))
    {
        let detail = "an API key that expires cannot create a join token that expires later: choose an earlier expiry";
        return Err(ApiError::new(Code::Forbidden, detail));
    }
    if view.join_tokens.iter().filter(|token| token.is_valid(view.now)).count() >= VALID_TOKENS_MAX {
        let detail =
            format!("there are {VALID_TOKENS_MAX} join tokens that are neither revoked nor expired: revoke one first");
        return Err(ApiError::new(Code::TooManyKeys, detail));
    }
    let authority = view
        .authority(Purpose::Nodes, AuthorityState::Active)
        .ok_or_else(ApiError::internal)?;
    let token = tenure_identity::JoinToken {
        authority: Fingerprint(authority.sha256),
        secret: rand::random(),
    };
    let roles = asked.roles.map(BTreeSet::from_iter);
    let is_allowed = |role: &NodeRole| {
        roles
            .as_ref()
            .is_none_or(|roles| roles.contains(&show::node_role(*role)))
    };
    let row = JoinToken {
        id: JoinTokenId::new(new_id()),
        roles: NodeRole::ALL.into_iter().filter(is_allowed).collect(),
        secret_sha256: Fingerprint::of(&token.secret).0,
        created_at: view.now,
        expires_at,
        revoked_at: None,
        revision: Revision::FIRST,
    };
    let body = |token| NewJoinToken {
        join_token: show::join_token(&row),
        token,
    };
    let answer = Answer::json(201, &body(Some(token.reveal())))?.remembered_as(&body(None))?;
    Ok(Decision::new(Write::PutJoinToken(row, Expect::Absent), answer))
}

pub(crate) const LIST_TOKENS: Request = Request {
    name: "list_join_tokens",
    doc: "Lists join tokens, oldest first, including those that have ended within 30 days.",
    options: PAGED,
    replies: &[Reply::page::<api::JoinToken>()],
    run: |call| Box::pin(list_tokens(call)),
    ..Request::read(Role::Admin, Scope::Platform)
};

async fn list_tokens(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| key.parse::<JoinTokenId>().is_ok())?;
    let after = paging.after().parse().ok();
    let tokens = call.view.join_tokens.iter().filter(|token| Some(token.id) > after);
    paging.answer(tokens, |token| token.id.to_string(), show::join_token)
}

pub(crate) const REVOKE_TOKEN: Request = Request {
    name: "revoke_join_token",
    doc: "Revokes a join token.\n\nNodes that have joined with it are not affected.",
    replies: &[Reply(204, "Revoked.", None)],
    run: |call| Box::pin(call.decide(|view| revoke_token(call, view))),
    ..Request::change(Role::Admin, Scope::Platform)
};

fn revoke_token(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let id = call.name("id")?;
    let token = view.join_tokens.iter().find(|token| Ok(token.id) == id.parse());
    let token = token.ok_or_else(|| ApiError::not_found("join token", id))?;
    let revoked = JoinToken {
        revoked_at: token.revoked_at.or(Some(view.now)),
        ..token.clone()
    };
    let write = Write::PutJoinToken(revoked, Expect::Revision(token.revision));
    Ok(Decision::new(write, Answer::no_content()))
}

pub(crate) const LIST_CERTIFICATES: Request = Request {
    name: "list_certificates",
    doc: "Lists the certificates of nodes, ordered by role and number, including revoked ones.",
    options: PAGED,
    replies: &[Reply::page::<api::NodeCertificate>()],
    run: |call| Box::pin(list_certificates(call)),
    ..Request::read(Role::Viewer, Scope::Platform)
};

async fn list_certificates(call: &Call) -> Result<Answer, ApiError> {
    let key = |row: &&Identity| Fingerprint(row.key_sha256).to_string();
    let mut rows = Vec::from_iter(&call.view.identities);
    rows.sort_by_key(|row| (row.name, row.joined_at));
    // No row is ever deleted.
    let position = |after: &str| rows.iter().position(|row| key(row) == after);
    let paging = Paging::read(call, |after| position(after).is_some())?;
    let skipped = position(paging.after()).map_or(0, |at| at + 1);
    paging.answer(rows.iter().copied().skip(skipped), key, show::node_certificate)
}

pub(crate) const REVOKE_CERTIFICATE: Request = Request {
    name: "revoke_certificate",
    doc: "Revokes the certificate of a node.\n\n\
          All other processes close their connections with it and refuse new ones, and the node ends. Its number can then join again \
          with a new key.",
    replies: &[Reply(204, "Revoked.", None)],
    run: |call| Box::pin(call.decide(|view| revoke_certificate(call, view))),
    ..Request::change(Role::Admin, Scope::Platform)
};

fn revoke_certificate(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let text = call.name("name")?;
    let name = text
        .parse()
        .ok()
        .filter(|name: &NodeName| view.identities_of(*name).next().is_some() || view.serving(name.role).contains(name));
    let name =
        name.ok_or_else(|| ApiError::not_found("node with a certificate", text).because(reason::NO_CERTIFICATE))?;
    let writes = revoke(view, name);
    Ok(Decision::new(Change { writes }, Answer::no_content()))
}

pub(crate) const GET_AUTHORITIES: Request = Request {
    name: "get_authorities",
    doc: "Gets the trusted certificate authorities.",
    replies: &[Reply::current::<api::Authorities>()],
    run: |call| Box::pin(async { Answer::ok(&show::authorities(&call.view)) }),
    ..Request::read(Role::Viewer, Scope::Platform)
};
