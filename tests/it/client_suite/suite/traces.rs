//! Spans, and the trace context in headers.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use leat_client::{NewTopic, Producer, ProducerRecord, Start, TraceContext};
use leat_tests::wait::wait_until_async;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Instrument as _, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::registry::LookupSpan;

use super::groups::member;
use super::transactions::transactional;
use super::{consumer, create, first, producer, read, topic, unique};

const TRACEPARENT: &str = "00-000000000000000000000000000000ab-00000000000000cd-01";

/// A span's fields, with its name under `name` and its parent's under `parent`.
#[derive(Debug, Default)]
struct Fields(BTreeMap<&'static str, String>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name(), format!("{value:?}").trim_matches('"').to_owned());
    }
}

/// Collects the spans that have ended.
#[derive(Clone, Default)]
struct EndedSpans(Arc<Mutex<Vec<Fields>>>);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for EndedSpans {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let (span, mut fields) = (context.span(id).unwrap(), Fields::default());
        attributes.record(&mut fields);
        fields.0.insert("name", span.name().to_owned());
        fields.0.extend(span.parent().map(|parent| ("parent", parent.name().to_owned())));
        span.extensions_mut().insert(fields);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        values.record(context.span(id).unwrap().extensions_mut().get_mut::<Fields>().unwrap());
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        self.0.lock().unwrap().extend(context.span(&id).unwrap().extensions_mut().remove::<Fields>());
    }
}

impl EndedSpans {
    /// Waits until a span with all these fields has ended.
    async fn expect(&self, expected: &[(&str, &str)]) {
        let matches = |span: &Fields| expected.iter().all(|(key, value)| span.0.get(key).is_some_and(|v| v == value));
        wait_until_async(&format!("a span with {expected:?} has ended"), async || {
            let spans = self.0.lock().unwrap();
            spans.iter().any(matches).then_some(()).ok_or_else(|| format!("{spans:?}"))
        })
        .await;
    }
}

pub(crate) async fn spans_follow_the_messaging_conventions(bootstrap: &str) {
    // With a single dispatcher, `tracing` caches the interest of whichever thread first reaches a
    // span, and the threads of other tests have no subscriber.
    let _second_dispatcher = Dispatch::new(NoSubscriber::new());
    let spans = EndedSpans::default();
    let targets = Targets::new().with_target("leat_client::spans", Level::DEBUG).with_target("app", Level::INFO);
    let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(spans.clone()).with(targets));

    let (topic, group) = (unique("spans"), unique("spans"));
    create(bootstrap, NewTopic::new(topic.as_str()).partitions(1).config("max.message.bytes", "1000")).await;
    let builder = Producer::builder().bootstrap(bootstrap).client_id("shop");
    let source = |span: &tracing::Span| TraceContext::parse(TRACEPARENT).filter(|_| span.has_field("otel.kind"));
    let producer = builder.propagate_trace_context(source).build().await.unwrap();
    let record = || ProducerRecord::to(&*topic).key("secret");
    let send = producer.send(record().value("secret")).instrument(tracing::info_span!(target: "app", "checkout"));
    drop(send.await.unwrap());
    drop(producer.try_send(&record()).unwrap());
    producer.flush().await;
    producer.send(record().value("x".repeat(5000))).await.unwrap().await.unwrap_err();
    let sent = [
        ("name", "send"),
        ("parent", "checkout"),
        ("otel.name", &format!("send {topic}")),
        ("otel.kind", "producer"),
        ("messaging.system", "kafka"),
        ("messaging.operation.type", "send"),
        ("messaging.client.id", "shop"),
        ("messaging.destination.name", &topic),
        ("messaging.destination.partition.id", "0"),
        ("messaging.kafka.offset", "0"),
    ];
    spans.expect(&sent).await;
    spans.expect(&[("messaging.kafka.offset", "1"), ("messaging.kafka.message.tombstone", "true")]).await;
    spans.expect(&[("name", "send"), ("error.type", "MESSAGE_TOO_LARGE"), ("otel.status_code", "error")]).await;

    let consumer = member(bootstrap, &group).build().await.unwrap();
    consumer.assign(&[first(&topic)]).await.unwrap();
    drop(consumer.recv().await.unwrap().process_span());
    consumer.commit().await.unwrap();
    let group = ("messaging.consumer.group.name", &*group);
    spans.expect(&[("name", "poll"), group, ("messaging.batch.message_count", "1")]).await;
    spans.expect(&[("name", "process"), ("messaging.kafka.offset", "0"), ("traceparent", TRACEPARENT)]).await;
    spans.expect(&[("name", "commit"), group, ("messaging.operation.type", "settle")]).await;

    let producer = transactional(bootstrap, &unique("spans")).await;
    producer.begin_transaction().unwrap();
    producer.commit_transaction().await.unwrap();
    producer.abort_transaction().await.unwrap_err();
    spans.expect(&[("name", "commit_transaction")]).await;
    spans.expect(&[("name", "abort_transaction"), ("error.type", "_OTHER")]).await;
    assert!(!format!("{:?}", spans.0.lock().unwrap()).contains("secret"));
}

pub(crate) async fn the_trace_context_is_sent_only_by_option(bootstrap: &str) {
    let topic = topic(bootstrap, "traceparent", 1).await;
    let record = || ProducerRecord::to(&*topic);
    producer(bootstrap).await.send(record()).await.unwrap().await.unwrap();

    let context = TraceContext::parse(TRACEPARENT).unwrap().with_tracestate("shop=1");
    let (propagated, own) = (context.clone(), TraceContext::root());
    let builder = Producer::builder().bootstrap(bootstrap).propagate_trace_context(move |_| Some(propagated.clone()));
    let producer = builder.build().await.unwrap();
    let replaced = record().trace_context(&context).trace_context(&own);
    for record in [record(), record(), replaced, record().header("traceparent", "invalid")] {
        drop(producer.send(record).await.unwrap());
    }
    drop(producer.try_send(&record()).unwrap());
    producer.close().await;

    let records = read(&consumer(bootstrap, &topic, Start::Earliest).await, 6).await;
    let contexts: Vec<_> = records.iter().map(|record| (record.trace_context(), record.headers.len())).collect();
    let propagated = || (Some(context.clone()), 2);
    assert_eq!(contexts, [(None, 0), propagated(), propagated(), (Some(own), 1), (None, 1), propagated()]);
    assert_eq!(records[1].header("traceparent"), Some(TRACEPARENT.as_bytes()));
    assert_eq!(records[1].header("tracestate"), Some(&b"shop=1"[..]));
}
