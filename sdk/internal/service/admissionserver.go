package service

import (
	"context"
	"errors"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/gdask/gdask/sdk/admission"
	admissionv1 "github.com/gdask/gdask/sdk/proto/gdask/admission/v1"
)

var errGroupsReplaced = errors.New("it added, removed, replaced or reordered groups; a plugin may only change their settings")

// AdmissionServer implements the gdask.admission.v1.Admission service.
type AdmissionServer struct {
	admissionv1.UnimplementedAdmissionServer
	plugin func() (admission.Plugin, error) // builds it on first use, which is after Configure
}

// NewAdmissionServer returns a server for the class's plugin.
func NewAdmissionServer(class *admission.Class) *AdmissionServer {
	return &AdmissionServer{plugin: sync.OnceValues(class.Plugin)}
}

// Admit asks the plugin, and responds with its rejection or with the settings that it changed.
func (a *AdmissionServer) Admit(ctx context.Context, message *admissionv1.AdmitRequest) (*admissionv1.AdmitResponse, error) {
	plugin, err := a.plugin()
	if err != nil {
		return nil, failure(codes.InvalidArgument, ReasonConfig, err)
	}

	original, err := message.Value()
	if err != nil {
		return nil, failure(codes.InvalidArgument, ReasonAdmission, err)
	}

	request := original.Clone()
	groups := slices.Clone(request.Groups)
	err = plugin.Admit(ctx, request)

	rejection, isRejection := errors.AsType[*admission.Error](err)
	switch {
	case isRejection && !rejection.Unavailable:
		return admissionv1.NewRejection(rejection.Reason), nil
	case err != nil:
		return nil, failure(codes.Aborted, ReasonAdmission, err)
	case !slices.Equal(groups, request.Groups):
		return nil, failure(codes.Aborted, ReasonAdmission, errGroupsReplaced)
	}
	return admissionv1.NewAcceptance(original.Groups, groups), nil
}
