package api

// These headers determine whether closing the connection of a hold stream or a pipeline releases its granted holds.
const (
	// SocketHeader is the request header in which a client describes its end of the connection. The connection is direct
	// if the description matches the sidecar's own, or is [SocketDirect]. openapi.yaml specifies the format.
	SocketHeader = "Sidelock-Socket"
	// SocketDirect is the value of [SocketHeader] with which the caller vouches that no proxy or tunnel is in between.
	SocketDirect = "direct"

	// OnDisconnectHeader is the response header that reports [OnDisconnectRelease] or [OnDisconnectExpire].
	OnDisconnectHeader = "Sidelock-On-Disconnect"
	// OnDisconnectRelease means that the connection is direct, so the sidecar releases a hold when the client closes it.
	OnDisconnectRelease = "release"
	// OnDisconnectExpire means that a hold outlasts its connection until the client resumes it or its lease expires.
	OnDisconnectExpire = "expire"
)
