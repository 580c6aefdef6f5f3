package delivery

// CheckRoomOp is the request that asks a worker whether its host has room for an environment, and
// the capability of the workers that serve it. Its "layers" field has the manifest's layers as
// JSON. The response is the reason why there is no room, or an empty string.
const CheckRoomOp = "program_check_room"
