//! In-memory connections. As in Kafka, a broker handles the requests of a connection one at a time.

use std::io::{self, IoSlice};

use bytes::{Bytes, BytesMut};
use leat_protocol::ApiKey;
use leat_protocol::header::RequestHeader;
use leat_protocol::wire::Reader;
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::faults::{BrokerState, Fault};
use super::model::{Call, SESSION_LIFETIME};
use super::{BROKERS, Event, Simulation, ms};
use crate::net::{ReadHalf, WriteHalf};

/// The client's end for requests. It accepts any amount of data.
#[derive(Debug)]
pub(crate) struct RequestWriter(mpsc::UnboundedSender<Vec<u8>>);

impl RequestWriter {
    pub(crate) fn try_write_vectored(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        for part in parts {
            self.0.send(part.to_vec()).map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
        Ok(parts.iter().map(|part| part.len()).sum())
    }
}

impl Simulation {
    pub(crate) async fn connect(&self, address: &str) -> io::Result<(ReadHalf, WriteHalf)> {
        let node = BROKERS.iter().position(|broker| *broker == address).expect("the address of a broker");
        self.state().record(Event::Connect { node });
        self.transmit(node).await?;
        let (writer, requests) = mpsc::unbounded_channel();
        let (reader, responses) = tokio::io::duplex(1 << 16);
        tokio::spawn(BrokerConnection { node, requests, responses, buffer: BytesMut::new() }.serve(self.clone()));
        Ok((ReadHalf::Memory(reader), WriteHalf::Memory(RequestWriter(writer))))
    }

    /// Waits for a message to travel to or from a broker.
    async fn transmit(&self, node: usize) -> io::Result<()> {
        let latency = self.state().faults.latency();
        sleep(latency).await;
        while self.state().faults.brokers[node] == BrokerState::Unresponsive {
            self.cover("dropped packet");
            sleep(ms(500)).await;
        }
        if self.state().faults.brokers[node] == BrokerState::Down {
            self.cover("refused connection");
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        Ok(())
    }
}

struct BrokerConnection {
    node: usize,
    requests: mpsc::UnboundedReceiver<Vec<u8>>,
    responses: DuplexStream,
    buffer: BytesMut,
}

impl BrokerConnection {
    /// Returning closes the connection.
    async fn serve(mut self, simulation: Simulation) -> Option<()> {
        let (node, mut session_end) = (self.node, None);
        loop {
            let frame = self.next_frame().await?;
            let (header, _) = decode(&frame);
            let api = ApiKey::from_i16(header.api_key).unwrap();
            simulation.transmit(node).await.ok()?;
            let fault = simulation.state().faults.next_fault(api, header.client_id.as_deref().unwrap_or_default());
            simulation.state().record(Event::Request { node, api, fault });
            match fault {
                Some(Fault::LostRequest) => return None,
                Some(Fault::SlowRequest(delay)) => sleep(delay).await,
                _ => {}
            }
            match api {
                ApiKey::SaslHandshake => session_end = Some(Instant::now()),
                ApiKey::SaslAuthenticate => session_end = Some(Instant::now() + SESSION_LIFETIME),
                _ if session_end.is_some_and(|end| end <= Instant::now()) => return None,
                _ => {}
            }
            let is_closed_by_client = self.responses.write_vectored(&[]).await.is_err();
            if is_closed_by_client {
                if !simulation.state().faults.has_late_requests {
                    return None;
                }
                simulation.cover("late request");
            }
            let mut call = Call { node, api, fault, is_held: false };
            let (response, wait) = loop {
                if let Some(response) = simulation.state().model.handle(call, &header, decode(&frame).1) {
                    break response;
                }
                call.is_held = true;
                sleep(ms(100)).await;
            };
            match fault {
                Some(Fault::LostResponse) => return None,
                Some(Fault::SlowResponse(delay)) => sleep(wait + delay).await,
                _ => sleep(wait).await,
            }
            simulation.transmit(node).await.ok()?;
            self.responses.write_all(&response).await.ok()?;
        }
    }

    async fn next_frame(&mut self) -> Option<Bytes> {
        loop {
            let size = self.buffer.first_chunk().map(|prefix| 4 + u32::from_be_bytes(*prefix) as usize);
            if let Some(size) = size.filter(|size| *size <= self.buffer.len()) {
                return Some(self.buffer.split_to(size).freeze().slice(4..));
            }
            self.buffer.extend_from_slice(&self.requests.recv().await?);
        }
    }
}

fn decode(frame: &Bytes) -> (RequestHeader, Reader) {
    let mut body = Reader::new(frame.clone());
    (RequestHeader::decode(&mut body).unwrap(), body)
}
