package kafka

// anonymous is Kafka's principal for an unauthenticated connection.
const anonymous = "User:ANONYMOUS"

// identity is the result of authenticating a connection. It does not change once the connection serves requests.
type identity struct {
	// principal has the form that ACLs use, for example "User:alice" or "User:CN=admin".
	principal string
	// byToken is set if the client logged in with a delegation token. The principal is then the token's owner.
	byToken bool
	// isBroker is set if the client's certificate names the broker brokerID of this cluster, and the listener is one of
	// Config.FollowerListeners. Other listeners may trust a CA that is not ours, which could write any name.
	isBroker bool
	brokerID int32
}
