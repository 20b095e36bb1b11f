// Package doctor finds what is wrong with a cluster, and the next step. It changes nothing and prints nothing.
//
// [Examine] first collects facts: the status of each quorum node, then the health report of each broker and a probe of
// each listener (survey.go, probe.go). Checks then turn these facts into findings. Most checks do no I/O.
//
// To add a finding, write a function that returns [finding.New] for a problem or [finding.Note] for a note, and nil if
// all is well. Put it into the file of its subject, and call it from the list of that subject:
//
//	subject                  files                                     called from
//	the quorum               quorum_problems.go                        Quorum.diagnose, Quorum.notes
//	one voter                quorum_voter.go                           Quorum.voterProblem
//	one broker               brokers.go, disks.go, listeners.go        probedBroker.problem, probedBroker.notes
//	partitions, topics       replication.go, coordinators.go           brokerSurvey.addTo
//	mirrors                  mirrors.go                                brokerSurvey.addTo
//	needs another request    balance.go, groups.go, transactions.go    runChecks
//
// A warning that a broker logs needs no check: refusals.go reports it. Package finding has the kinds and their order.
package doctor
