//! Generates the gRPC servers for forwarded requests, file chunks and rows in memory. Their
//! messages are prost structs in Rust, so the build needs neither a .proto file nor protoc.

use tonic_build::manual::{Builder, Method, Service};

fn main() {
    let exchange = Method::builder()
        .name("exchange")
        .route_name("Exchange")
        .input_type("crate::requests::forward::frames::Request")
        .output_type("crate::requests::forward::frames::Response")
        .codec_path("tonic_prost::ProstCodec")
        .client_streaming()
        .server_streaming()
        .build();
    let forward = Service::builder()
        .name("Forward")
        .package("duet.node.v1")
        .method(exchange)
        .build();
    let call = |name: &str, route: &str, input: &str, output: &str| {
        Method::builder()
            .name(name)
            .route_name(route)
            .input_type(format!("crate::files::wire::{input}"))
            .output_type(format!("crate::files::wire::{output}"))
            .codec_path("tonic_prost::ProstCodec")
            .build()
    };
    let files = Service::builder()
        .name("Files")
        .package("duet.node.v1")
        .method(call("put", "Put", "PutRequest", "Done"))
        .method(call("get", "Get", "GetRequest", "GetResponse"))
        .method(call("discard", "Discard", "DiscardRequest", "Done"))
        .method(call("probe", "Probe", "ProbeRequest", "ProbeResponse"))
        .method(call("held", "Held", "Done", "HeldResponse"))
        .build();
    let pull = Method::builder()
        .name("pull")
        .route_name("Pull")
        .input_type("crate::live::relay::wire::Pull")
        .output_type("crate::live::relay::wire::Frame")
        .codec_path("tonic_prost::ProstCodec")
        .server_streaming()
        .build();
    let relay = Service::builder()
        .name("Relay")
        .package("duet.node.v1")
        .method(pull)
        .build();
    Builder::new()
        .build_client(false)
        .compile(&[forward, files, relay]);
    println!("cargo::rerun-if-changed=build.rs");
}
