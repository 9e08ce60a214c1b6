//! The steps between the router and a handler. [`Endpoint`] is the router's only type of handler,
//! so no route can skip the origin check, the limits or authentication.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::response::Response;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use hyper::StatusCode;
use hyper::header::{ACCEPT, ALLOW, CONNECTION, HeaderValue, RETRY_AFTER};
use leat_admin::authentication::{PasswordCache, Session};
use leat_admin::{Meter, access_control};
use leat_api::services::Services;
use leat_api::{Operation, Upload};
use leat_node::server::Server;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::authentication::authenticate;
use crate::error::{ApiError, CONTENT_TYPE_JSON, CONTENT_TYPE_REGISTRY, CONTENT_TYPE_TEXT, response};
use crate::in_sync::InSyncCheck;
use crate::limits::{self, REQUEST_TIMEOUT};
use crate::origin::{self, Sensitivity};
use crate::request::{ApiRequest, ApiResult, Connection};
use crate::session_token::TokenKey;
use crate::worker::Worker;
use crate::{api, body, console, health, scrape, sql};

/// The state of the router.
#[derive(Debug)]
pub(crate) struct Context {
    services: Services,
    in_sync: InSyncCheck,
    passwords: PasswordCache,
    token_key: Arc<TokenKey>,
    request_permits: Arc<Semaphore>,
    registry_request_permits: Arc<Semaphore>,
    api_request_permits: Arc<Semaphore>,
    stream_permits: Arc<Semaphore>,
    script_permits: Arc<Semaphore>,
    control_permits: Arc<Semaphore>,
    large_script_permits: Semaphore,
    /// For the API requests that are being served, so that they leave jobs to the streams.
    api_job_permits: Arc<Semaphore>,
    /// One permit per byte.
    large_response_permits: Arc<Semaphore>,
    metrics: Worker,
    sql: Worker,
    registry: Worker,
    api: Worker,
}

impl Context {
    /// Starts the workers, and adds their threads to `threads`.
    pub(crate) fn start(
        services: Services,
        connections_max: usize,
        threads: &mut Vec<JoinHandle<()>>,
    ) -> io::Result<Context> {
        let token_key =
            TokenKey::new(services.server.config().leat_peer_secret.as_deref(), &services.server.cluster_id)?;
        Ok(Context {
            services,
            in_sync: InSyncCheck::default(),
            passwords: PasswordCache::default(),
            token_key: Arc::new(token_key),
            request_permits: Arc::new(Semaphore::new(limits::requests_max(connections_max))),
            registry_request_permits: Arc::new(Semaphore::new(limits::registry_requests_max(connections_max))),
            api_request_permits: Arc::new(Semaphore::new(limits::api_requests_max(connections_max))),
            stream_permits: Arc::new(Semaphore::new(limits::streams_max(connections_max))),
            script_permits: Arc::new(Semaphore::new(limits::scripts_max(connections_max))),
            control_permits: Arc::new(Semaphore::new(limits::CONTROL_REQUESTS_MAX)),
            large_script_permits: Semaphore::new(limits::SQL_REQUESTS_MAX),
            api_job_permits: Arc::new(Semaphore::new(limits::API_REQUESTS_MAX)),
            large_response_permits: Arc::new(Semaphore::new(limits::LARGE_RESPONSES_BYTES_MAX as usize)),
            metrics: Worker::start("leat-metrics", limits::METRICS_REQUESTS_MAX, threads)?,
            sql: Worker::start("leat-sql", limits::SQL_REQUESTS_MAX, threads)?,
            registry: Worker::start("leat-registry", limits::REGISTRY_REQUESTS_MAX, threads)?,
            api: Worker::start("leat-api", limits::API_REQUESTS_MAX + limits::streams_max(connections_max), threads)?,
        })
    }
}

pub(crate) type Handler = Arc<dyn Fn(ApiRequest) -> LocalBoxFuture<'static, ApiResult> + Send + Sync>;

#[derive(Clone)]
pub(crate) enum Endpoint {
    Liveness,
    Readiness,
    Metrics,
    Sql,
    Registry(Handler),
    Api(Arc<Operation>),
    Console,
    NotFound,
    /// With the value of the `Allow` header, unless the router is to derive it.
    MethodNotAllowed(Option<&'static str>),
}

/// The endpoint of one of the registry's handlers.
pub(crate) fn endpoint<F: Future<Output = ApiResult> + 'static>(handler: fn(ApiRequest) -> F) -> Endpoint {
    Endpoint::Registry(Arc::new(move |request| {
        let meter = Meter::new(request.services.server.clone(), request.session.caller().clone());
        metered(meter, Box::pin(handler(request)))
    }))
}

/// Not generic, so that it is compiled once for all handlers.
fn metered(meter: Meter, future: LocalBoxFuture<'static, ApiResult>) -> LocalBoxFuture<'static, ApiResult> {
    Box::pin(async move { meter.measure(future).await })
}

impl axum::handler::Handler<(), Arc<Context>> for Endpoint {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, context: Arc<Context>) -> Self::Future {
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let json_content_type = self.json_content_type(&parts);
            let mut body = Some(body).filter(|body| !body.is_end_stream());
            let deadline = Instant::now() + if self.is_upload() { limits::UPLOAD_TIMEOUT } else { REQUEST_TIMEOUT };
            let result = timeout_at(deadline, self.respond(&context, parts, &mut body, deadline)).await;
            let result = result.unwrap_or_else(|_| Err(unavailable("the request has timed out; try again")));
            let mut response = result.unwrap_or_else(|error| match json_content_type {
                Some(content_type) => error.into_json(content_type),
                None => error.into_text(),
            });
            // The next request cannot be found behind a body that was not read.
            if body.is_some() {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            response
        })
    }
}

impl Endpoint {
    /// The content type of errors, if they are JSON. The routes that were released with errors in
    /// plain text keep them, unless the client accepts only JSON.
    pub(crate) fn json_content_type(&self, parts: &Parts) -> Option<&'static str> {
        match self {
            Endpoint::Registry(_) => Some(CONTENT_TYPE_REGISTRY),
            Endpoint::Api(_) | Endpoint::Console | Endpoint::NotFound | Endpoint::MethodNotAllowed(_) => {
                Some(CONTENT_TYPE_JSON)
            }
            Endpoint::Liveness | Endpoint::Readiness | Endpoint::Metrics | Endpoint::Sql => {
                let accept = parts.headers.get(ACCEPT)?.to_str().ok()?;
                let accepts_json = accept.contains(CONTENT_TYPE_JSON) || accept.contains("+json");
                (accepts_json && !accept.contains("text/")).then_some(CONTENT_TYPE_JSON)
            }
        }
    }

    fn is_upload(&self) -> bool {
        matches!(self, Endpoint::Api(operation) if operation.is_upload)
    }

    fn sensitivity(&self) -> Sensitivity {
        match self {
            Endpoint::Liveness | Endpoint::Readiness => Sensitivity::Public,
            Endpoint::Metrics | Endpoint::Console | Endpoint::NotFound | Endpoint::MethodNotAllowed(_) => {
                Sensitivity::Monitoring
            }
            Endpoint::Sql | Endpoint::Registry(_) | Endpoint::Api(_) => Sensitivity::Data,
        }
    }

    /// Takes `body` if it has been read to its end.
    async fn respond(
        &self,
        context: &Context,
        mut parts: Parts,
        body: &mut Option<Body>,
        deadline: Instant,
    ) -> ApiResult {
        let server = &context.services.server;
        let connection: Arc<Connection> = parts.extensions.remove().expect("the connection adds itself");
        origin::check(&parts, &connection.peer, self.sensitivity(), &server.config())
            .map_err(|error| ApiError::new(StatusCode::FORBIDDEN, error.to_string()))?;
        let (worker, mut handler): (_, Handler) = match self {
            // These need no credentials, no permit and no quota, so that probes always work.
            Endpoint::Liveness => return health_response(health::check_liveness(server).await),
            Endpoint::Readiness => return health_response(readiness(context, parts.uri.query()).await),
            Endpoint::Console => return console::respond(&parts).ok_or_else(not_found),
            Endpoint::NotFound => return Err(not_found()),
            Endpoint::MethodNotAllowed(allow) => return Err(method_not_allowed(&parts, *allow)),
            Endpoint::Metrics => (&context.metrics, Arc::new(|request| Box::pin(scrape::handle(request)))),
            Endpoint::Sql => (&context.sql, sql_handler(context.script_permits.clone(), &connection)),
            Endpoint::Registry(handler) => (&context.registry, handler.clone()),
            Endpoint::Api(operation) => {
                let (operation, key) = (operation.clone(), context.token_key.clone());
                let handle = move |request| api::handle(operation.clone(), key.clone(), deadline, request);
                (&context.api, Arc::new(move |request| Box::pin(handle(request))))
            }
        };
        // Until it is admitted, a request holds no permit and its connection can be evicted. So
        // clients without credentials, or beyond their quota, take nothing from the others.
        let session = self.admit(context, &connection, &parts).await?;
        // A script that is still arriving holds no permit that a control statement needs.
        let is_sql = matches!(self, Endpoint::Sql);
        let bytes_max = body.as_ref().map_or(0, |body| body.size_hint().upper().unwrap_or(u64::MAX));
        let is_large = is_sql && bytes_max > limits::SMALL_SCRIPT_BYTES_MAX;
        let _body_permit = if is_large { context.large_script_permits.acquire().await.ok() } else { None };
        let script = if is_sql { Some(self.read_body(body).await?) } else { None };
        let own_permits = match self {
            Endpoint::Registry(_) => Some(&context.registry_request_permits),
            Endpoint::Api(operation) if operation.is_stream => Some(&context.stream_permits),
            Endpoint::Api(_) => Some(&context.api_request_permits),
            _ => None,
        };
        for permits in own_permits.into_iter().chain([&context.request_permits]) {
            let mut permit = permits.clone().try_acquire_owned();
            if is_sql && permit.is_err() {
                // Without script permits, only control statements run.
                handler = sql_handler(Arc::new(Semaphore::new(0)), &connection);
                permit = context.control_permits.clone().try_acquire_owned();
            }
            let permit = permit.map_err(|_| unavailable("too many requests are in progress; try again"))?;
            connection.activity.hold(Box::new(permit));
        }

        if matches!(self, Endpoint::Api(operation) if !operation.is_stream) {
            let permit = context.api_job_permits.clone().acquire_owned().await;
            connection.activity.hold(Box::new(permit.expect("the semaphore is never closed")));
        }
        let permit = worker.acquire().await;
        // Queries that run for days must not make control statements wait.
        if !is_sql {
            connection.activity.hold(Box::new(permit.clone()));
        }
        let bytes = match script {
            Some(script) => script,
            None if self.is_upload() => Bytes::new(),
            None => self.read_body(body).await?,
        };

        let (pieces, upload) = self.is_upload().then(|| mpsc::channel(limits::UPLOAD_PIECES_MAX)).unzip();
        let request =
            ApiRequest { services: context.services.clone(), session, parts, body: bytes, upload: upload.map(Upload) };
        let response_permits = own_permits.map(|_| context.large_response_permits.clone());
        let (reply, result) = oneshot::channel();
        let job = move || -> LocalBoxFuture<'static, ()> {
            Box::pin(async move {
                // The client may have disconnected.
                let _ = reply.send(handler(request).await.and_then(|response| reserve(response_permits, response)));
            })
        };
        worker.spawn(permit, Box::new(job));
        if let Some(pieces) = &pieces {
            tokio::select! {
                biased;
                forwarded = body::forward(body, pieces) => forwarded?,
                () = pieces.closed() => {}
            }
        }
        let failed =
            |_| Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "the request has failed; see the broker's log"));
        let (response, response_permit) = result.await.unwrap_or_else(failed)?;
        connection.activity.hold(Box::new(response_permit));
        if matches!(self, Endpoint::Api(_)) {
            return Ok(response.map(|body| api::with_read_timeout(body, connection.activity.clone())));
        }
        Ok(response)
    }

    /// Authenticates the client and applies its quotas.
    async fn admit(&self, context: &Context, connection: &Connection, parts: &Parts) -> Result<Session, ApiError> {
        let server = &context.services.server;
        let is_registry = matches!(self, Endpoint::Registry(_));
        if matches!(self, Endpoint::Metrics) && server.config().leat_http_metrics_open {
            return Ok(Session::anonymous(connection.peer.host));
        }
        // Until then users and schemas are missing, and clients retry neither a 401 nor a 404.
        // Nor is it certain that the broker is as secured as its cluster requires.
        if !server.is_serving() && (!matches!(self, Endpoint::Metrics) || access_control::check(server).is_err()) {
            return Err(unavailable("the broker is starting; try again"));
        }
        charge_connection(server, connection)?;
        let session = authenticate(server, &context.passwords, &context.token_key, connection, &parts.headers).await?;
        if is_registry {
            // Here, so that a throttled client holds no permit.
            Meter::new(server.clone(), session.caller().clone()).wait_for_time().await;
        }
        Ok(session)
    }

    async fn read_body(&self, body: &mut Option<Body>) -> Result<Bytes, ApiError> {
        let bytes = match body {
            Some(body) => body::read(body).await.map_err(|error| self.body_error(error))?,
            None => Bytes::new(),
        };
        *body = None;
        Ok(bytes)
    }

    /// SQL was released with status 400 for a body that is too large, and its clients report no
    /// other status as invalid input.
    fn body_error(&self, error: ApiError) -> ApiError {
        match (self, error.status) {
            (Endpoint::Sql, StatusCode::PAYLOAD_TOO_LARGE) => ApiError::new(StatusCode::BAD_REQUEST, error.message),
            _ => error,
        }
    }
}

fn sql_handler(permits: Arc<Semaphore>, connection: &Connection) -> Handler {
    let activity = connection.activity.clone();
    Arc::new(move |request| Box::pin(std::future::ready(sql::handle(request, permits.clone(), activity.clone()))))
}

/// Takes a permit for each byte of a large response. It runs on the worker, which builds one
/// response at a time, so no other can pile up before it is counted.
fn reserve(
    permits: Option<Arc<Semaphore>>,
    response: Response,
) -> Result<(Response, Option<OwnedSemaphorePermit>), ApiError> {
    let bytes = u32::try_from(response.body().size_hint().lower()).unwrap_or(u32::MAX);
    let permits = permits.filter(|_| bytes as usize > limits::BODY_BYTES_MAX);
    let permit = permits.map(|it| it.try_acquire_many_owned(bytes.min(limits::LARGE_RESPONSES_BYTES_MAX))).transpose();
    let busy = |_| unavailable("too many large responses are being sent; try again, or page with offset and limit");
    Ok((response, permit.map_err(busy)?))
}

/// Charges a connection to `connection_creation_rate` at its first request that is not a probe.
fn charge_connection(server: &Server, connection: &Connection) -> Result<(), ApiError> {
    if connection.is_charged.load(Ordering::Relaxed) {
        return Ok(());
    }
    let throttle_time = server.quotas.record_connection(&server.image(), connection.peer.host);
    if !throttle_time.is_zero() {
        let reason = "this address has exceeded the quota connection_creation_rate; try again later";
        let error = ApiError::new(StatusCode::TOO_MANY_REQUESTS, reason);
        return Err(error.with_header(RETRY_AFTER, throttle_time.as_secs().saturating_add(1).into()));
    }
    connection.is_charged.store(true, Ordering::Relaxed);
    Ok(())
}

async fn readiness(context: &Context, query: Option<&str>) -> Result<(), health::HealthError> {
    let server = &context.services.server;
    health::check_readiness(server).await?;
    if query.is_some_and(|query| query.split('&').any(|pair| matches!(pair, "in-sync" | "in-sync=" | "in-sync=true"))) {
        context.in_sync.check(server).await?;
    }
    Ok(())
}

fn health_response(health: Result<(), health::HealthError>) -> ApiResult {
    health.map(|()| response(CONTENT_TYPE_TEXT, "ok\n".into())).map_err(|reason| {
        let error = unavailable(&reason.to_string());
        if reason.is_starting() { error.with_cause(crate::error::Cause::Starting) } else { error }
    })
}

fn unavailable(reason: &str) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason)
}

fn not_found() -> ApiError {
    let message = "HTTP 404 Not Found: the paths are /ui/, /metrics, /healthz, /readyz, /v1/sql, those in \
                   /v1/openapi.json, and those of the schema registry, such as /subjects";
    ApiError::new(StatusCode::NOT_FOUND, message)
}

fn method_not_allowed(parts: &Parts, allow: Option<&'static str>) -> ApiError {
    let message = format!("HTTP 405 Method Not Allowed: this path has no {}; see the Allow header", parts.method);
    let error = ApiError::new(StatusCode::METHOD_NOT_ALLOWED, message);
    match allow {
        Some(allow) => error.with_header(ALLOW, HeaderValue::from_static(allow)),
        None => error,
    }
}
