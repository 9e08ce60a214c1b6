//! Fetch versions 0 to 3. The ordinary fetch authorizes, checks each partition and waits for data;
//! the records are then read again and converted to a message set.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leat_legacy::LegacyVersion;
use leat_legacy::message_set::DownConverter;
use leat_net::fetch_session::{self, Read, failed};
use leat_net::{CloseReason, ConversionPermit, Reply};
use leat_node::clock::now_ms;
use leat_node::partition::Partition;
use leat_protocol::messages::fetch::{FetchRequest, FetchResponse, PartitionData};
use leat_protocol::wire::{Reader, Writer};
use leat_protocol::{ApiKey, Message as _, Records};
use tokio::time::{Instant, timeout_at};

use super::conversion::convert;
use super::to_reply;
use crate::RawRequest;
use crate::context::Context;
use crate::fetch::Fetch;

/// The size limit of the records in a response, except for its first message. Each conversion
/// reserves this much memory, because its size is not known in advance.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// How long a fetch waits for that memory even if its `max_wait_ms` has passed. It then returns no
/// records.
const MEMORY_WAIT_MIN: Duration = Duration::from_secs(1);

pub(super) async fn handle(request: RawRequest, version: LegacyVersion) -> Result<Reply, CloseReason> {
    let RawRequest { context, header, api, body } = request;
    let request = version
        .upgrade_request(body)
        .and_then(|body| FetchRequest::decode(&mut Reader::new(body), version.current()))
        .map_err(|error| CloseReason::malformed(api, error))?;
    let session = context.sessions.borrow_mut().begin(&request, version.current(), now_ms());
    let mut is_converted = false;
    let mut response = match session {
        Ok(mut session) => {
            let mut data = wait_and_convert(&context, request, version, &mut session).await;
            let bytes = data.iter().filter_map(|data| data.records.as_ref()).map(|records| records.len() as u64).sum();
            if context.try_charge_fetch(bytes) {
                is_converted = bytes > 0;
            } else {
                // The partitions stay, because old clients take a missing one for a protocol error.
                data.iter_mut().for_each(|data| data.records = None);
            }
            session.respond(&mut context.sessions.borrow_mut(), data, now_ms())
        }
        Err(error_code) => FetchResponse { error_code, ..FetchResponse::default() },
    };
    context.server.metrics.record_errors(api, &response);
    response.throttle_time_ms = context.finish_request(api);
    let mut body = Writer::new();
    leat_legacy::fetch::encode_response(version, &response, &mut body)
        .and_then(|()| to_reply(header.correlation_id, body.finish()))
        .map(|reply| Reply { is_converted, ..reply })
        .map_err(|error| CloseReason::UnencodableResponse(ApiKey::Fetch, Box::new(error)))
}

/// Returns one entry for each partition of `session`.
///
/// An old consumer advances only by the messages that it receives, so it stays in front of a
/// transaction marker or an empty batch at the end of the log. The fetch skips those and waits
/// again, or that consumer would poll in a busy loop.
async fn wait_and_convert(
    context: &Context,
    mut request: FetchRequest,
    version: LegacyVersion,
    session: &mut fetch_session::Context,
) -> Vec<PartitionData> {
    let mut reads = session.partitions().to_vec();
    loop {
        let fetch = Fetch::new(context, &request, version.current(), session);
        let (deadline, bytes_max) = (fetch.deadline(), fetch.bytes_max());
        let (positions, _pins) = fetch.wait_for_positions(&reads).await;
        let mut targets: Vec<Target<'_>> =
            reads.iter_mut().zip(positions).map(|(read, (partition, data))| Target { read, partition, data }).collect();
        let has_skipped = convert_all(context, version, &mut targets, bytes_max, deadline).await;
        let has_result = |Target { data, .. }: &Target<'_>| data.error_code.is_err() || data.records.is_some();
        let remaining_wait = deadline.saturating_duration_since(Instant::now());
        if !has_skipped || remaining_wait.is_zero() || targets.iter().any(has_result) {
            return targets.into_iter().map(|target| target.data).collect();
        }
        request.max_wait_ms = i32::try_from(remaining_wait.as_millis()).unwrap_or(i32::MAX);
    }
}

/// One partition of a fetch.
struct Target<'a> {
    read: &'a mut Read,
    /// `None` unless the partition has offsets to convert.
    partition: Option<Arc<Partition>>,
    data: PartitionData,
}

impl Target<'_> {
    fn bytes_max(&self) -> usize {
        usize::try_from(self.read.max_bytes).unwrap_or(0)
    }
}

/// Sets the records of the targets, one after another, and advances their fetch offsets. Returns
/// whether any has advanced.
async fn convert_all(
    context: &Context,
    version: LegacyVersion,
    targets: &mut [Target<'_>],
    bytes_max: u64,
    deadline: Instant,
) -> bool {
    let mut readable: Vec<&mut Target<'_>> = targets.iter_mut().filter(|target| target.partition.is_some()).collect();
    if readable.is_empty() {
        return false;
    }
    let reservation = context.requests.conversions.acquire(RESPONSE_BYTES_MAX);
    let Ok(mut permit) = timeout_at(deadline.max(Instant::now() + MEMORY_WAIT_MIN), reservation).await else {
        return false;
    };
    // Only a client that limits the whole response rotates its partitions. If the broker's limit is
    // the one that applies, the broker has to, or the last partitions could starve.
    let requested_bytes = readable.iter().map(|target| target.bytes_max() as u64).sum::<u64>().min(bytes_max);
    if requested_bytes > RESPONSE_BYTES_MAX as u64 || leat_legacy::fetch::has_no_response_limit(version) {
        let first = uuid::Uuid::new_v4().as_u128() % readable.len() as u128;
        readable.rotate_left(first as usize);
    }
    let bytes_max = bytes_max.min(RESPONSE_BYTES_MAX as u64) as usize;
    let (mut sets, mut bytes, mut has_advanced) = (Vec::new(), 0, false);
    for target in readable {
        let Some(partition) = target.partition.take() else { continue };
        let (offset, remaining_bytes) = (target.read.fetch_offset, bytes_max.saturating_sub(bytes));
        let limits = leat_legacy::fetch::limits(version, target.bytes_max(), remaining_bytes, bytes == 0);
        let converter = DownConverter::new(leat_legacy::fetch::format(version), offset, limits);
        let converter = match convert(&context.server.pool, &partition, converter, target.data.high_watermark).await {
            Ok(converter) => converter,
            Err(error_code) => {
                target.data = failed(target.read.partition, error_code);
                continue;
            }
        };
        let is_response_full = converter.is_full() && remaining_bytes < target.bytes_max();
        has_advanced |= converter.next_offset() > offset;
        target.read.fetch_offset = converter.next_offset();
        let (record_count, set) = (converter.record_count(), converter.finish());
        if !set.is_empty() {
            partition.traffic.record_fetch(set.len() as u64, record_count);
            context.server.metrics.fetch_conversions.inc_by(record_count);
            bytes += set.len();
            sets.push((target, set));
        }
        if is_response_full {
            break;
        }
    }
    permit.resize(bytes);
    let permit = Arc::new(permit);
    for (target, set) in sets {
        target.data.records = Some(Records::from(Bytes::from_owner(ChargedSet { set, _permit: permit.clone() })));
    }
    has_advanced
}

/// A message set that counts against the memory budget until it is sent.
struct ChargedSet {
    set: Vec<u8>,
    _permit: Arc<ConversionPermit>,
}

impl AsRef<[u8]> for ChargedSet {
    fn as_ref(&self) -> &[u8] {
        &self.set
    }
}
