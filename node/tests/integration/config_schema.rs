//! The JSON Schemas of configuration files must accept and refuse the same as the program.

use std::path::Path;

use regex_lite::Regex;
use seawall_node::config::{AgentConfig, parse_node, schema};
use serde_json::{Value, json};

const NODE: &str = include_str!("../../../deploy/systemd/etc/node.yml");
const AGENT: &str = include_str!("../../../deploy/systemd/etc/agent/app.yml");

/// Whether a value matches a schema, for the keywords that our schemas use. (A validator crate would change the
/// features of other crates, so that each `cargo test` after a `cargo build` would recompile them.)
pub fn fits(schema: &Value, value: &Value) -> bool {
    let of_type = |name: &Value| match name.as_str().unwrap() {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "number" => value.is_number(),
        "integer" => value.is_i64() || value.is_u64(),
        "boolean" => value.is_boolean(),
        "null" => value.is_null(),
        other => panic!("what is `{other}`?"),
    };
    let at_least =
        |least: &Value, count: Option<usize>| count.is_none_or(|count| count as u64 >= least.as_u64().unwrap());
    schema.as_object().unwrap().iter().all(|(keyword, rule)| match keyword.as_str() {
        "type" => rule.as_array().map_or_else(|| of_type(rule), |types| types.iter().any(of_type)),
        "enum" => rule.as_array().unwrap().contains(value),
        "anyOf" => rule.as_array().unwrap().iter().any(|choice| fits(choice, value)),
        "pattern" => value.as_str().is_none_or(|text| Regex::new(rule.as_str().unwrap()).unwrap().is_match(text)),
        "minimum" => value.as_f64().is_none_or(|number| number >= rule.as_f64().unwrap()),
        "minLength" => at_least(rule, value.as_str().map(str::len)),
        "minItems" => at_least(rule, value.as_array().map(Vec::len)),
        "items" => value.as_array().is_none_or(|all| all.iter().all(|one| fits(rule, one))),
        "required" => value
            .as_object()
            .is_none_or(|all| rule.as_array().unwrap().iter().all(|key| all.contains_key(key.as_str().unwrap()))),
        "properties" => value
            .as_object()
            .is_none_or(|all| all.iter().all(|(key, value)| rule.get(key).is_none_or(|schema| fits(schema, value)))),
        "additionalProperties" => value.as_object().is_none_or(|all| {
            let mut others = all.iter().filter(|(key, _)| schema["properties"].get(key).is_none());
            others.all(|(_, other)| if rule.is_object() { fits(rule, other) } else { rule == true })
        }),
        "$schema" | "title" | "description" | "default" | "format" | "patternErrorMessage" => true,
        other => panic!("this test does not know `{other}`"),
    })
}

fn read(text: &str) -> Value {
    serde_saphyr::from_str(text).unwrap()
}

/// The example configurations in a file: the file itself, the contents of a Kubernetes manifest, or the code blocks of
/// a documentation page.
fn shown(file: &str) -> Vec<Value> {
    let fenced = file.split("\n```").filter_map(|part| part.strip_prefix("yaml")?.split_once('\n'));
    let fenced = fenced.map(|(_marks, text)| read(text));
    let found: Vec<Value> =
        if file.contains("\n```") { fenced.collect() } else { file.split("\n---\n").map(read).collect() };
    let held = |one: &Value| -> Option<Vec<Value>> {
        let data = one["data"].as_object()?;
        Some(data.values().map(|text| read(text.as_str().unwrap())).collect())
    };
    found.into_iter().flat_map(|one| held(&one).unwrap_or_else(|| vec![one])).collect()
}

#[test]
fn takes_every_configuration_that_is_shown() {
    let (mut nodes, mut agents) = (0, 0);
    for file in [
        NODE,
        AGENT,
        include_str!("../../../deploy/compose/node.yml"),
        include_str!("../../../deploy/compose/agent.yml"),
        include_str!("../../../deploy/kubernetes/config.yaml"),
        include_str!("../../../deploy/kubernetes/agent.example.yaml"),
        include_str!("../../../docs/nodes/set-up.md"),
        include_str!("../../../docs/destinations.md"),
    ] {
        for mut one in shown(file) {
            if let Value::Array(destinations) = one {
                one = read(NODE);
                one["destinations"] = destinations.into();
            }
            let (schema, count) = match () {
                () if one.get("node").is_some() => (schema::node(), &mut nodes),
                () if one.get("dbs").is_some() => (schema::agent(), &mut agents),
                () => continue,
            };
            assert!(fits(&schema, &one), "{one:#}");
            *count += 1;
        }
    }
    assert_eq!((nodes, agents), (11, 4), "some example configurations have moved");
}

#[test]
fn says_the_same_as_the_program() {
    // Gives every variable a value.
    let environment = |name: &str| Some(name.to_lowercase().replace("_1", "1"));
    let node = "node: { id: 1, data-dir: d, listen: \"127.0.0.1:7400\" }\n\
                cluster: { name: 2026, nodes: [ { id: 1, address: \"127.0.0.1:7400\" } ] }\n";
    let destination = |more: &str| format!("{node}destinations: [ {{ name: a, url: \"file:///a\", {more} }} ]\n");
    let tls = "tls: { cert: a, key: b, ca: c }\n";
    let token = |actions: &str| {
        format!("{node}{tls}tokens: [ {{ name: a, token-file: t, databases: [ \"**\" ], actions: {actions} }} ]\n")
    };
    let more = |more: &str| format!("{node}{more}\n");
    for (text, fine) in [
        (node.to_owned(), true),
        (node.replace("data-dir: d, ", ""), false),
        (node.replace("data-dir", "data-dri"), false),
        (node.replace("id: 1", "id: \"${_1}\""), true),
        (node.replace("id: 1", "id: one"), false),
        (node.replace("id: 1", "id: 0"), false),
        (node.replace(":7400", ""), false),
        (destination("upload-interval: 1m 30s"), true),
        (destination("upload-interval: 1.5min"), true),
        (destination("upload-interval: \"${_1}0s\""), true),
        (destination("upload-interval: soon"), false),
        (destination("upload-interval: 10"), false),
        (destination("upload-size: 1 MiB"), true),
        (destination("upload-size: 1000000"), false),
        (destination("upload-size: 1mb"), false),
        (destination("delete: never"), true),
        (destination("delete: \"${NEVER}\""), true),
        (destination("delete: sometimes"), false),
        (destination("verify-integrity-check: full"), true),
        (destination("verify-integrity-check: deep"), false),
        (destination("retention-snapshots: \"2\""), true),
        (destination("retention-snapshots: 1.5"), false),
        (destination("url-: x"), false),
        (destination("").replace("file:///a", "/a"), false),
        (more("disk: { destination-share: 30% }"), true),
        (more("disk: { destination-share: 30 }"), false),
        (more("limits: { connections: 100, idle-timeout: 1h, header-size: 8KiB }"), true),
        (more("limits: { connections: many }"), false),
        (more("alerts: { webhook: \"https://x/y\", after: 5m }"), true),
        (more("alerts: { webhook: [ \"https://x/y\", \"http://z\" ], reminder-interval: 0s }"), true),
        (more("alerts: { webhook: [] }"), true),
        (more("alerts: { webhook: x }"), false),
        (more("alerts: { heartbeat: [ \"https://x/y\", x ] }"), false),
        (more("alerts: { heartbeat: }"), false),
        (more("alerts: { after: soon }"), false),
        (more("insecure: true"), true),
        (more("insecure: \"${TRUE}\""), true),
        (more("insecure: perhaps"), false),
        (more("insecure:"), false),
        (more(tls), true),
        (more("tls: { cert: a, key: b }"), false),
        (more("tls:"), false),
        (token("[ write, restore, admin ]"), true),
        (token("[ read ]"), false),
        (token("[]"), false),
    ] {
        let program = parse_node(Path::new("/etc/seawall/node.yml"), &text, &environment);
        assert_eq!(program.is_ok(), fine, "{text}{program:?}");
        assert_eq!(fits(&schema::node(), &read(&text)), fine, "{text}");
    }
    for (from, to) in [("socket", "sockets"), ("dbs:", "databases:"), ("name: app", "nam: app")] {
        let text = AGENT.replace(from, to);
        assert!(AgentConfig::parse(Path::new("/etc/seawall/agent.yml"), &text, &environment).is_err(), "{text}");
        assert!(!fits(&schema::agent(), &read(&text)), "{text}");
    }
    assert!(fits(&schema::client(), &json!({ "tls": { "cert": "a", "key": "b", "ca": "c" }, "token-file": "t" })));
    assert!(!fits(&schema::client(), &json!({ "dbs": [] })));
}

/// Every key in a schema, with its description, and whether it is optional.
fn keys(schema: &Value) -> Vec<(String, &Value, bool)> {
    let schema = schema.get("items").unwrap_or(schema);
    let required = |key: &String| schema["required"].as_array().is_some_and(|all| all.iter().any(|one| one == key));
    let here = schema["properties"].as_object().into_iter().flatten();
    here.flat_map(|(key, its)| [vec![(key.clone(), its, !required(key))], keys(its)].concat()).collect()
}

#[test]
fn every_key_says_what_it_means_and_what_holds_without_it() {
    for (schema, least) in [(schema::node(), 70), (schema::agent(), 10), (schema::client(), 7)] {
        let keys = keys(&schema);
        assert!(keys.len() >= least, "{}", keys.len());
        for (key, its, optional) in keys {
            let meaning = its["description"].as_str().unwrap_or_default();
            assert!(!meaning.is_empty(), "{key} has no comment");
            let says_default = its.get("default").is_some() || meaning.contains("Default: ");
            // If a key is a section, the defaults are described at the keys in it.
            assert!(says_default == optional || its.get("properties").is_some(), "{key}: {its}");
        }
    }
}
