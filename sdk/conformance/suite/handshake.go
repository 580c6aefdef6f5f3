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
	{
		name:  "handshake/line",
		check: checkHandshakeLine,
		reason: "the first line on stdout must be the handshake: core version 1, version 1, a unix socket in " +
			"PLUGIN_UNIX_SOCKET_DIR, and grpc",
		hint: "do not print anything before the handshake line (sdk.Serve keeps stdout clean)",
	},
	{
		name:  "handshake/version-offer",
		check: checkVersionOffer,
		reason: "if the host only offers unsupported versions, the handshake must name a version that the plugin " +
			"supports, so that the host can report both",
		hint: "choose from the plugin's own versions instead of echoing PLUGIN_PROTOCOL_VERSIONS",
	},
	{
		name:  "handshake/mtls",
		check: checkMTLS,
		reason: "a plugin that serves TLS must put its certificate in field 6 of the handshake line, and only accept the " +
			"client whose certificate is in PLUGIN_CLIENT_CERT",
		hint: "generate a P-256 certificate for localhost and make the gRPC server require the certificate in " +
			"PLUGIN_CLIENT_CERT (sdk.Serve does this), or serve without TLS",
	},
	{
		name:  "handshake/health",
		check: with((*env).startPlugin, checkHealth),
		reason: "the standard health service must report SERVING for the service \"plugin\"; hosts poll it every " +
			"few seconds and replace an unresponsive plugin",
		hint: "register grpc.health.v1.Health and set the service \"plugin\" to SERVING before " +
			"printing the handshake line",
	},
	{
		name:   "handshake/describe",
		check:  with((*env).startPlugin, checkDescribeCall),
		reason: "the Describe call must return the same description as the describe command",
		hint:   "generate both from a single description",
	},
}

// configuredRules check a plugin after it has been configured.
var configuredRules = []rule{
	{
		name:   "handshake/stdout-clean",
		check:  with((*env).startConfigured, checkStdoutClean),
		reason: "nothing may follow the handshake line on stdout: hosts do not read it, and it can disrupt some of them",
		hint:   "log to stderr",
	},
	{
		name:   "handshake/services",
		check:  with((*env).startConfigured, checkServices),
		reason: "every service listed in the description must be served",
		hint:   "list exactly the services that you register",
	},
	{
		name:   "handshake/unknown-call",
		check:  with((*env).startConfigured, checkUnknownCall),
		reason: "an unknown call must return Unimplemented and have no effect, since newer hosts may try such calls",
		hint:   "let the gRPC library handle unknown calls",
	},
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
		return fmt.Errorf("stdout has %d extra bytes after the handshake line: %q", len(rest), shorten(rest))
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

	handshake, err := pluginhandshake.ParseLine(line)
	if err != nil {
		return err
	}
	if handshake.Version == "99" {
		return errors.New("the host offered version 99, and the plugin claimed to support it")
	}
	return nil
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

	handshake, err := pluginhandshake.ParseLine(line)
	if err != nil {
		return err
	}
	if len(handshake.Certificate) == 0 && !e.program.RequireTLS {
		e.logf("the plugin serves without TLS, which hosts accept unless mtls is on")
		return nil
	}

	conn, err := dial(handshake, identity)
	if err != nil {
		return err
	}
	e.addCleanup(conn.Close)

	if err := awaitReady(ctx, conn); err != nil {
		return err
	}
	if err := (&plugin{process: p, conn: conn}).health(ctx); err != nil {
		return err
	}

	return e.checkRefusesOthers(ctx, handshake)
}

// checkRefusesOthers checks that a client with a different certificate is rejected.
func (e *env) checkRefusesOthers(ctx context.Context, handshake pluginhandshake.Line) error {
	other, err := pluginhandshake.NewIdentity()
	if err != nil {
		return err
	}

	conn, err := dial(handshake, other)
	if err != nil {
		return err
	}
	e.addCleanup(conn.Close)

	if (&plugin{conn: conn}).health(ctx) == nil {
		return errors.New("the plugin accepted a client whose certificate does not match PLUGIN_CLIENT_CERT")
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
			return fmt.Errorf("name is %q, want %q", got.Name, e.program.Class)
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
		return errors.New("only one of the Describe call and the describe command includes a configuration schema")
	}

	// The same schema can be formatted differently.
	call.ConfigSchema = nil
	command.ConfigSchema = nil
	call.RuntimeSchemas = nil
	command.RuntimeSchemas = nil

	for _, d := range []*sdk.Description{&call, &command} { // nil and empty are the same on the wire
		d.Capabilities = append([]string{}, d.Capabilities...)
		d.Runtimes = append([]string{}, d.Runtimes...)
		d.Services = append([]string{}, d.Services...)
	}

	if !reflect.DeepEqual(call, command) {
		return fmt.Errorf("the Describe call returned %+v, but the describe command printed %+v", call, command)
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
		case pluginhandshake.LayerV1: // the layer cases check it
		case pluginhandshake.CommV1, pluginhandshake.ClusterV1:
			err = p.work(ctx, e)
		default:
			e.logf("skipped service %s, which the suite does not know", s)
		}

		if err != nil {
			return fmt.Errorf("service %s is listed but does not work: %w", s, err)
		}
	}

	return nil
}

func checkUnknownCall(ctx context.Context, _ *env, p *plugin) error {
	callCtx, cancel := withTimeout(ctx, "the response to an unknown call")
	defer cancel()

	err := p.conn.Invoke(callCtx, "/gdask.plugin.v1.Plugin/NoSuchCall", &emptypb.Empty{}, &emptypb.Empty{},
		grpc.WaitForReady(true))
	if status.Code(err) != codes.Unimplemented {
		return fmt.Errorf("an unknown call returned %s (%w), want Unimplemented", status.Code(err), err)
	}
	return p.health(ctx)
}
