use leat_plan::KeySource;
use leat_samples::Samples;
use leat_values::value::Value;

use super::*;

#[test]
fn keys_and_values_equal_those_of_the_general_encoder() {
    for seed in leat_tests::tier::seeds(6_400) {
        let samples = &mut Samples(seed);
        let output = Output {
            key_format: samples.format(),
            value_format: samples.format(),
            unwrapped: samples.unwrapped(),
            key_source: samples.pick(&[KeySource::Legacy, KeySource::Row]),
            timestamps: samples.timestamp_format(),
            ..leat_samples::output()
        };
        let input = samples.fields(2);
        let fields: Vec<_> = input
            .iter()
            .enumerate()
            .rev()
            .map(|(column, (name, _))| SinkField { name: name.clone(), column })
            .collect();
        let key = RowEncoder::for_key(&output, &fields, &input, &Schemas::default()).unwrap();
        for mut encoder in [key, RowEncoder::for_value(&output, &fields, &input, &Schemas::default()).unwrap()] {
            for _ in 0..3 {
                let mut values: Vec<Value> = input.iter().map(|(_, data_type)| samples.value(data_type)).collect();
                let batch = leat_samples::batch_of(&values);
                values.reverse();
                let readable = |bytes: Option<&[u8]>| bytes.map(|bytes| bytes.escape_ascii().to_string());
                let expected = readable(encoder.general.encode(&values).unwrap().as_deref());
                assert_eq!(readable(encoder.encode(batch.get(0).unwrap().0).unwrap()), expected, "seed {seed}");
            }
        }
    }
}
