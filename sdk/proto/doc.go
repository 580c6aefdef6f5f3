// Package proto contains the protocol buffer contracts between a gdask host and its
// plugins, and the Go code generated from them. To write a plugin in another language,
// see CONTRACT.md.
package proto

//go:generate protoc -I . --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative gdask/plugin/v1/plugin.proto gdask/worker/v1/worker.proto gdask/worker/v1/layer.proto gdask/worker/v1/nanny.proto gdask/graph/v1/graph.proto gdask/graph/v1/scheduler.proto gdask/graph/v1/shuffle.proto gdask/comm/v1/comm.proto gdask/cluster/v1/cluster.proto gdask/admission/v1/admission.proto
