-- The input, which both engines read. Each event has exactly one of the three rows. The events that
-- end the input are of kind 3: they belong to no view, and only advance the watermark.
CREATE TABLE events (
    kind INT,
    person ROW<id BIGINT, name STRING, email STRING, card STRING, city STRING, state STRING, ts TIMESTAMP(3), padding STRING>,
    auction ROW<id BIGINT, item STRING, description STRING, first_price BIGINT, reserve BIGINT, ts TIMESTAMP(3),
        expires TIMESTAMP(3), seller BIGINT, category BIGINT, padding STRING>,
    bid ROW<auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, url STRING, ts TIMESTAMP(3), padding STRING>,
    ts AS CASE WHEN kind = 0 THEN person.ts WHEN kind = 1 THEN auction.ts ELSE bid.ts END,
    WATERMARK FOR ts AS ts - INTERVAL '4' SECOND
) WITH (
    'connector' = 'kafka',
    'topic' = 'events',
    'properties.bootstrap.servers' = '$bootstrap',
    'scan.startup.mode' = 'earliest-offset',
    'format' = '$format'
);

CREATE VIEW persons AS
    SELECT person.id, person.name, person.email, person.card, person.city, person.state, ts, person.padding
    FROM events WHERE kind = 0;

CREATE VIEW auctions AS
    SELECT auction.id, auction.item, auction.description, auction.first_price, auction.reserve, ts, auction.expires,
        auction.seller, auction.category, auction.padding
    FROM events WHERE kind = 1;

CREATE VIEW bids AS
    SELECT bid.auction, bid.bidder, bid.price, bid.channel, bid.url, ts, bid.padding
    FROM events WHERE kind = 2;
