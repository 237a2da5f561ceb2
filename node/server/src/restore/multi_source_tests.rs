use std::sync::Arc;

use proptest::prelude::*;
use seawall_proto::object_name::Level;

use super::super::memory_source::MemorySource;
use super::*;
use crate::backup::testing::{backup_of, name};

proptest! {
    #[test]
    fn every_object_finds_its_source_again(routes in prop::collection::vec(prop::collection::vec(0..1000_u32, 0..5), 1..4)) {
        let source = MultiSource::new(routes.iter().map(|_| Box::new(MemorySource::default()) as _).collect());
        let name = name(Level::Log, 1, 1, 2);
        let listings = routes.iter().map(|routes| {
            let object = |route: &u32| SourceObject { route: *route, ..SourceObject::listed(&Arc::from("x"), name, 1) };
            let objects = routes.iter().map(object).collect();
            Ok(Listing { objects, newest: backup_of(&[name]).newest(), ..Listing::default() })
        });
        let found = source.merged(listings.enumerate()).unwrap();
        let expected: Vec<(usize, u32)> =
            routes.iter().enumerate().flat_map(|(source, routes)| routes.iter().map(move |route| (source, *route))).collect();
        let back = found.objects.iter().map(|object| {
            let (found, object) = source.resolve(object);
            (source.sources.iter().position(|it| std::ptr::addr_eq(it.as_ref(), found)).unwrap(), object.route)
        });
        prop_assert_eq!(back.collect::<Vec<_>>(), expected);
    }
}
