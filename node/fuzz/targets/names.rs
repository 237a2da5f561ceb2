//! Names: of databases, objects and places, as others wrote them.
#![no_main]

use std::path::Path;

use libfuzzer_sys::fuzz_target;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::hash_list::HashListName;
use seawall_proto::object_name::{ObjectName, number_of_record, record_name};

fuzz_target!(|text: &str| {
    if let Ok(name) = text.parse::<ObjectName>() {
        assert_eq!(name.to_string(), text);
    }
    if let Ok(name) = text.parse::<HashListName>() {
        assert_eq!(name.to_string(), text);
    }
    if let Some(number) = number_of_record(text) {
        assert_eq!(record_name(number), text);
    }
    if let Ok(name) = text.parse::<DatabaseName>() {
        // It is a path below a folder, on nodes and at destinations.
        let path = Path::new(name.as_str());
        assert!(path.is_relative() && path.components().all(|part| matches!(part, std::path::Component::Normal(_))));
    }
});
