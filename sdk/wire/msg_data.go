package wire

// UpdateData (RPC "update_data") represents two requests that share an op. Sent to a
// worker, it stores the values in Data. Sent by a client to the scheduler, it uses the
// other fields to report which workers hold the values.
type UpdateData struct {
	Data   DataMap      `msg:"data"`
	Report bool         `msg:"report,omitempty"`
	WhoHas KeyAddresses `msg:"who_has,omitzero"`
	Nbytes KeySizes     `msg:"nbytes,omitzero"`
	Client string       `msg:"client,omitempty"`

	// Placement is a random number that both requests of one scatter share; see [ClaimValues]. Dask's
	// workers reject it, so the worker's request has it only for gdask peers. gdask only.
	Placement int64 `msg:"gdask_placement,omitempty"`

	// Replace reports that the caller chose the keys, so that copies from an earlier scatter may hold
	// other values. gdask only.
	Replace bool `msg:"gdask_replace,omitempty"`
}

// UpdateDataReply is the response to UpdateData. It holds the sizes of the values as
// measured by the worker.
type UpdateDataReply struct {
	Status string   `msg:"status"`
	Nbytes KeySizes `msg:"nbytes"`
}
