// Package workerv1 contains version 1 of the worker plugin contract, generated from
// worker.proto, and conversions between worker options and start requests.
package workerv1
