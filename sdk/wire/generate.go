package wire

//go:generate ./generate.sh msg_task
//go:generate ./generate.sh msg_client
//go:generate ./generate.sh msg_worker
//go:generate ./generate.sh msg_failure
//go:generate ./generate.sh msg_data
//go:generate ./generate.sh msg_generation
//go:generate ./generate.sh msg_interrupt
