package suite

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// handshakeRules check the plugin's startup, up to its first calls.
var handshakeRules = []rule{
	{name: "handshake/line", check: checkHandshakeLine,
		why:    "the first line on standard output is the handshake: core version 1, version 1, a unix socket in the directory of PLUGIN_UNIX_SOCKET_DIR, grpc",
		remedy: "print nothing before that line (sdk.Serve keeps standard output clean for it)"},
	{name: "handshake/version-offer", check: checkVersionOffer,
		why:    "if the host offers only versions that the plugin does not have, the handshake has one of the plugin's: the host can then name both in its error",
		remedy: "choose from your own versions; do not repeat those of PLUGIN_PROTOCOL_VERSIONS"},
	{name: "handshake/mtls", check: checkMTLS,
		why:    "a plugin that serves with TLS has its certificate in field 6 of the handshake line, and accepts only the client whose certificate is in PLUGIN_CLIENT_CERT",
		remedy: "make a certificate for the name localhost, on the curve P-256, and let the gRPC server demand that of PLUGIN_CLIENT_CERT (sdk.Serve does); or serve without TLS"},
	{name: "handshake/health", check: with((*env).startPlugin, checkHealth),
		why:    "the standard health service says SERVING for the service \"plugin\"; hosts ask every few seconds and replace a plugin that does not answer",
		remedy: "register grpc.health.v1.Health and set the service \"plugin\" to SERVING before the first line"},
	{name: "handshake/describe", check: with((*env).startPlugin, checkDescribeCall),
		why:    "the Describe call returns what the describe command prints",
		remedy: "make both from one description"},
}

// configuredRules check a plugin after it has been configured.
var configuredRules = []rule{
	{name: "handshake/stdout-clean", check: with((*env).startConfigured, checkStdoutClean),
		why:    "nothing follows the first line on standard output: hosts do not read it, and some are disturbed by it",
		remedy: "log to standard error"},
	{name: "handshake/services", check: with((*env).startConfigured, checkServices),
		why:    "every service that the description lists is served",
		remedy: "register what you list, list what you register"},
	{name: "handshake/unknown-call", check: with((*env).startConfigured, checkUnknownCall),
		why:    "a call that the plugin does not know is answered with Unimplemented and changes nothing: newer hosts may try such calls",
		remedy: "leave unknown calls to the gRPC library"},
}

func checkHandshakeLine(ctx context.Context, e *env) error {
	_, err := e.startPlugin(ctx)
	return err
}

func checkStdoutClean(ctx context.Context, e *env, p *plugin) error {
	if err := p.work(ctx, e); err != nil {
		return err
	}
	if err := p.shutdown(ctx); err != nil {
		return err
	}
	return p.checkStdoutEmpty()
}

// checkStdoutEmpty checks that an exited process wrote only one line to stdout.
func (p *process) checkStdoutEmpty() error {
	_, rest, _ := strings.Cut(p.stdout.text(), "\n")
	if rest != "" {
		return fmt.Errorf("behind the first line standard output has %d bytes more: %q", len(rest), shorten(rest))
	}
	return nil
}

func checkVersionOffer(ctx context.Context, e *env) error {
	p, err := e.startPluginProcess("PLUGIN_PROTOCOL_VERSIONS=99")
	if err != nil {
		return err
	}
	line, err := p.readHandshake(ctx)
	if err != nil {
		return err
	}
	h, err := pluginhandshake.ParseLine(line)
	if err == nil && h.Version == "99" {
		err = errors.New("the host offered version 99 and the plugin claims to have it")
	}
	return err
}

func checkMTLS(ctx context.Context, e *env) error {
	identity, err := pluginhandshake.NewIdentity()
	if err != nil {
		return err
	}
	p, err := e.startPluginProcess(pluginhandshake.ClientCertEnv + "=" + identity.PEM())
	if err != nil {
		return err
	}
	line, err := p.readHandshake(ctx)
	if err != nil {
		return err
	}
	h, err := pluginhandshake.ParseLine(line)
	if err != nil {
		return err
	}
	if len(h.Certificate) == 0 && !e.program.RequireTLS {
		e.logf("it serves without TLS, which hosts accept unless mtls is on")
		return nil
	}
	conn, err := dial(h, identity)
	if err != nil {
		return err
	}
	e.atEnd(conn.Close)
	if err := awaitReady(ctx, conn); err != nil {
		return err
	}
	if err := (&plugin{process: p, conn: conn}).health(ctx); err != nil {
		return err
	}
	return e.checkRefusesOthers(ctx, h)
}

// checkRefusesOthers checks that a client with a different certificate is rejected.
func (e *env) checkRefusesOthers(ctx context.Context, h pluginhandshake.Line) error {
	other, err := pluginhandshake.NewIdentity()
	if err != nil {
		return err
	}
	conn, err := dial(h, other)
	if err != nil {
		return err
	}
	e.atEnd(conn.Close)
	if (&plugin{conn: conn}).health(ctx) == nil {
		return errors.New("a client with another certificate than that of PLUGIN_CLIENT_CERT is served")
	}
	return nil
}

func checkHealth(ctx context.Context, _ *env, p *plugin) error {
	return p.health(ctx)
}

func checkDescribeCall(ctx context.Context, e *env, p *plugin) error {
	got, err := p.description(ctx)
	if err != nil {
		return err
	}
	if err := checkComplete(got, e.program.Kind); err != nil {
		return err
	}
	if e.program.Class != "" {
		if got.Name != e.program.Class {
			return fmt.Errorf("the name is %q, want %q", got.Name, e.program.Class)
		}
		return nil
	}
	want, err := e.describe(ctx)
	if err != nil {
		return err
	}
	return sameDescription(got, want)
}

// sameDescription compares two descriptions. It only compares the presence of a schema,
// not its contents.
func sameDescription(call, command sdk.Description) error {
	if (len(call.ConfigSchema) > 0) != (len(command.ConfigSchema) > 0) {
		return errors.New("only one of the Describe call and the describe command has a configuration schema")
	}
	call.ConfigSchema, command.ConfigSchema = nil, nil
	for _, d := range []*sdk.Description{&call, &command} { // nil and empty are the same on the wire
		d.Capabilities, d.Runtimes, d.Services = append([]string{}, d.Capabilities...), append([]string{}, d.Runtimes...), append([]string{}, d.Services...)
	}
	if !reflect.DeepEqual(call, command) {
		return fmt.Errorf("the Describe call says %+v, the describe command %+v", call, command)
	}
	return nil
}

func checkServices(ctx context.Context, e *env, p *plugin) error {
	d, err := p.description(ctx)
	if err != nil {
		return err
	}
	for _, s := range d.Services {
		switch s {
		case pluginhandshake.PluginV1:
			_, err = p.validate(ctx, nil)
		case pluginhandshake.WorkerV1:
			_, err = p.listWorkers(ctx)
		case pluginhandshake.CommV1, pluginhandshake.ClusterV1:
			err = p.work(ctx, e)
		default:
			e.logf("service %s is not known to the suite and was not called", s)
		}
		if err != nil {
			return fmt.Errorf("service %s is listed, but: %w", s, err)
		}
	}
	return nil
}

func checkUnknownCall(ctx context.Context, _ *env, p *plugin) error {
	call, cancel := withTimeout(ctx, "the answer to an unknown call")
	defer cancel()
	err := p.conn.Invoke(call, "/gdask.plugin.v1.Plugin/NoSuchCall", &emptypb.Empty{}, &emptypb.Empty{}, grpc.WaitForReady(true))
	if status.Code(err) != codes.Unimplemented {
		return fmt.Errorf("an unknown call was answered with %s (%w), want Unimplemented", status.Code(err), err)
	}
	return p.health(ctx)
}
