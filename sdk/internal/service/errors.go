// Package service implements the gRPC services of a plugin process: the service common to
// all plugins, and one for each plugin kind. The services delegate to the plugin author's
// class.
package service

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Reasons attached to errors so that gdask can distinguish them.
const (
	ReasonConfig   = "CONFIG"   // the configuration is invalid
	ReasonStart    = "START"    // the worker failed to join
	ReasonStop     = "STOP"     // the worker did not stop in time
	ReasonClosing  = "CLOSING"  // the plugin is shutting down
	ReasonPanic    = "PANIC"    // the class panicked
	ReasonNotFound = "NOTFOUND" // no worker has the given ID

	ReasonManager     = "MANAGER"     // a cluster manager method failed
	ReasonUnsupported = "UNSUPPORTED" // the cluster manager does not implement the method
	ReasonAdmission   = "ADMISSION"   // an admission plugin could not decide
)

// Domain is the gRPC error domain of the reasons.
const Domain = "gdask"

// failure converts err to a gRPC error with the given reason.
func failure(code codes.Code, reason string, err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		code = codes.DeadlineExceeded
	}

	st, detailErr := status.New(code, err.Error()).WithDetails(&errdetails.ErrorInfo{Domain: Domain, Reason: reason})
	if detailErr != nil {
		return status.Error(code, err.Error())
	}
	return st.Err()
}

// RecoverUnary is an interceptor that converts a panic in the class into an error with a
// stack trace, so that it does not crash the process.
func RecoverUnary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (reply any, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = panicError(p)
		}
	}()
	return next(ctx, req)
}

// RecoverStream is like RecoverUnary, for streaming calls.
func RecoverStream(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = panicError(p)
		}
	}()
	return next(srv, ss)
}

func panicError(p any) error {
	return failure(codes.Internal, ReasonPanic, fmt.Errorf("panic: %v\n%s", p, debug.Stack()))
}
