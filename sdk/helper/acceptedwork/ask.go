package acceptedwork

import (
	"context"
	"errors"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// Cluster is a running cluster.
type Cluster interface {
	SchedulerAddress() string
	Security() security.Options
	Transports() *comm.Set
	Done() <-chan struct{}
}

var errStopped = errors.New("it has exited")

// AskerOf returns an Asker that connects to the cluster's scheduler for each request.
func AskerOf(c Cluster) Asker {
	return func(ctx context.Context, wait bool) (Report, error) {
		address := c.SchedulerAddress()
		if address == "" {
			return Report{}, errStopped
		}
		if local, ok := c.(interface{ InProcessAddress() string }); ok && local.InProcessAddress() != "" {
			address = local.InProcessAddress()
		}

		transports, err := c.Transports().WithSecurity(c.Security(), security.Client)
		if err != nil {
			return Report{}, err
		}
		request, err := wire.NewRequest(Op, "wait", wait)
		if err != nil {
			return Report{}, err
		}

		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		go func() { // exits when ctx is done
			select {
			case <-c.Done(): // dialing would keep trying
				cancel()
			case <-ctx.Done():
			}
		}()

		pool := wire.NewPool(transports.Dial, wire.Settings{Access: transports.Access(), OnlySchedulers: true}, 0)
		defer func() { _ = pool.Close() }() // the reply is all that matters

		reply, err := pool.CallOnce(ctx, address, request)
		if errors.Is(err, context.Canceled) {
			err = errStopped
		}
		if unencoded, ok := reply.Ref.(msgp.Marshaler); ok { // from a scheduler in this process
			reply, err = wire.BodyOpaque(unencoded)
		}

		field := func(name string) string {
			value, _ := reply.Field(name)
			text, _ := value.AsString()
			return text
		}
		return Report{Tasks: field("tasks"), Problem: field("problem")}, err
	}
}
