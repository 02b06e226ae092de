# Jaeger with traces in memory, and no more listeners than the test needs.
service:
  extensions: [jaeger_storage, jaeger_query]
  pipelines:
    traces: {receivers: [otlp], exporters: [jaeger_storage_exporter]}
  telemetry:
    metrics: {level: none}
extensions:
  jaeger_query:
    storage: {traces: memory}
    enable_tracing: false # otherwise Jaeger tries to send its own traces to another Jaeger
    http: {endpoint: "${env:QUERY}"}
    grpc: {endpoint: "127.0.0.1:0"}
  jaeger_storage:
    backends:
      memory: {memory: {max_traces: 100000}}
receivers:
  otlp:
    protocols:
      http: {endpoint: "${env:OTLP}"}
exporters:
  jaeger_storage_exporter: {trace_storage: memory}
