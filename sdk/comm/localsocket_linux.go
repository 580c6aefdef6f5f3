package comm

// hasLocalSockets reports whether the platform has abstract Unix sockets.
const hasLocalSockets = true
