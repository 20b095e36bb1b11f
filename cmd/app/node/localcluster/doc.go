// Package localcluster supervises Skiff processes on this machine. [Container] runs the roles of one container. [Run]
// runs a whole cluster, for `skiff up` and package skifftest, as described below.
//
// DATA is the directory of one cluster:
//
//	up.json      the nodes and their ports
//	up.lock      held by the `skiff up` process that runs the cluster
//	up.sock      the socket for node commands (see [Client])
//	NAME/        the data of node NAME
//	conf/        one configuration file per node, rewritten at each start
//	logs/        one log file per node
//	pki/         with --secure: the certificates; see [Secrets] for the clients' files
//
// Each node is a child process that runs this binary as `skiff quorumd` or `skiff brokerd`. One goroutine owns each
// child, and only that goroutine signals it. Children have their own process groups, so Ctrl-C reaches only `up`, which
// stops the brokers before the quorum. On Linux the kernel kills the children if `up` itself is killed.
//
// A child that exits with code 70 is restarted with exponential backoff. After any other unexpected exit it stays down
// until `skiff node restart`.
package localcluster
