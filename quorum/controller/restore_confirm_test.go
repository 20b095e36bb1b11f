package controller

import (
	"maps"
	"slices"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// refusedWhile adapts a decision so that it returns only its refusal.
func refusedWhile[Req, Resp any](decide func(*fsm.Image, *Env, Req) Decision[Resp], req Req) func(*fsm.Image, *Env) *Refusal {
	return func(img *fsm.Image, env *Env) *Refusal { return decide(img, env, req).Refused }
}

func setDefault(key, value string) *controllerv1.AlterConfigsRequest {
	change := &controllerv1.ConfigChange{Key: key, Value: &value, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET}
	return &controllerv1.AlterConfigsRequest{Resources: []*controllerv1.AlterConfigsResource{
		{Type: resourceBroker, Changes: []*controllerv1.ConfigChange{change}},
	}}
}

// adminRequests has a request for each RPC, except those of securityRequests.
func adminRequests() map[string]func(*fsm.Image, *Env) *Refusal {
	return map[string]func(*fsm.Image, *Env) *Refusal{
		"CreateTopics":     refusedWhile(CreateTopics, &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{{Name: "t", NumPartitions: 1, ReplicationFactor: 1}}}),
		"DeleteTopics":     refusedWhile(DeleteTopics, &controllerv1.DeleteTopicsRequest{Topics: []*controllerv1.DeletableTopic{{Name: "t"}}}),
		"ElectLeaders":     refusedWhile(ElectLeaders, &controllerv1.ElectLeadersRequest{Type: controllerv1.ElectionType_ELECTION_TYPE_UNCLEAN}),
		"UnregisterBroker": refusedWhile(UnregisterBroker, &controllerv1.UnregisterBrokerRequest{BrokerId: 1}),
		"HoldBroker": refusedWhile(HoldBroker,
			&controllerv1.HoldBrokerRequest{BrokerId: 1, Hold: metadatav1.BrokerHold_BROKER_HOLD_FENCED}),
		"AlterConfigs":       refusedWhile(AlterConfigs, setDefault("unclean.leader.election.enable", "true")),
		"CreatePartitions":   refusedWhile(CreatePartitions, &controllerv1.CreatePartitionsRequest{}),
		"AlterReassignments": refusedWhile(AlterReassignments, &controllerv1.AlterReassignmentsRequest{}),
		"AlterClientQuotas":  refusedWhile(AlterClientQuotas, &controllerv1.AlterClientQuotasRequest{}),
		"UpdateFeatures":     refusedWhile(UpdateFeatures, &controllerv1.UpdateFeaturesRequest{}),
		"UndeleteTopic":      refusedWhile(UndeleteTopic, &controllerv1.UndeleteTopicRequest{Name: "t"}),
		"ConfirmLineage":     refusedWhile(ConfirmLineage, &controllerv1.ConfirmLineageRequest{}),
		"ListAwaiting":       refusedWhile(ListAwaiting, &controllerv1.ListAwaitingRequest{}),
		"ElectAwaiting":      refusedWhile(ElectAwaiting, &controllerv1.ElectAwaitingRequest{Now: true}),
		"Diagnose":           refusedWhile(Diagnose, &controllerv1.DiagnoseRequest{}),
		"ListStrays":         refusedWhile(ListStrays, &controllerv1.ListStraysRequest{}),
		"DescribeUsage":      refusedWhile(DescribeUsage, &controllerv1.DescribeUsageRequest{}),

		"RemoveBrokers":   refusedWhile(planned((*BalancePlan).RemoveBrokers), &controllerv1.RemoveBrokersRequest{BrokerIds: []int32{1}}),
		"ApplyBalance":    refusedWhile(planned((*BalancePlan).ApplyBalance), &controllerv1.ApplyBalanceRequest{}),
		"DescribeBalance": refusedWhile(planned((*BalancePlan).DescribeBalance), &controllerv1.DescribeBalanceRequest{}),

		"DenyCertificate":        refusedWhile(DenyCertificate, &controllerv1.DenyCertificateRequest{}),
		"AllowCertificate":       refusedWhile(AllowCertificate, &controllerv1.AllowCertificateRequest{}),
		"ListDeniedCertificates": refusedWhile(ListDeniedCertificates, &controllerv1.ListDeniedCertificatesRequest{}),

		"CreateMirror":  refusedWhile(CreateMirror, &controllerv1.CreateMirrorRequest{}),
		"AlterMirror":   refusedWhile(AlterMirror, &controllerv1.AlterMirrorRequest{Paused: new(false)}),
		"DeleteMirror":  refusedWhile(DeleteMirror, &controllerv1.DeleteMirrorRequest{}),
		"PromoteTopics": refusedWhile(PromoteTopics, &controllerv1.PromoteTopicsRequest{}),
		"FollowTopics":  refusedWhile(FollowTopics, &controllerv1.FollowTopicsRequest{}),
	}
}

// Every admin RPC must be refused unless it is explicitly allowed here (I22). A new RPC fails the test until it is
// added.
func TestEveryMutationIsRefusedUntilConfirmed(t *testing.T) {
	requests := adminRequests()
	maps.Copy(requests, securityRequests())
	goesOn := map[string]bool{
		"ConfirmLineage": true, "ListAwaiting": true, "ElectAwaiting": true, "ListStrays": true, "Diagnose": true, "DescribeBalance": true,
		"ListAcls": true, "ListScramCredentials": true, "ListDelegationTokens": true, "DescribeUsage": true,
		"DenyCertificate": true, "AllowCertificate": true, "ListDeniedCertificates": true,
		"FollowTopics": true, // it is refused because every mirror is paused
	}
	w := newWorld(t)
	w.cmdRestore(nil)
	for _, m := range slices.Concat(controllerv1.AdminService_ServiceDesc.Methods, controllerv1.SecurityService_ServiceDesc.Methods,
		controllerv1.MirrorService_ServiceDesc.Methods) {
		request, known := requests[m.MethodName]
		if !known {
			t.Errorf("%s: nothing says whether it is refused while the lineage is unconfirmed", m.MethodName)
			continue
		}
		r := request(w.img, w.env)
		if refused := r != nil && r.Code == controllerv1.ErrorCode_ERROR_CODE_UNCONFIRMED; refused == goesOn[m.MethodName] {
			t.Errorf("%s: refused %v", m.MethodName, r)
		}
	}
	preferred := &controllerv1.ElectLeadersRequest{Type: controllerv1.ElectionType_ELECTION_TYPE_PREFERRED}
	if d := ElectLeaders(w.img, w.env, preferred); d.Refused != nil {
		t.Errorf("preferred elections: %v", d.Refused)
	}
	confirm := &controllerv1.ConfirmLineageRequest{Lineage: w.img.Lineage().ID.Proto()}
	commit(w, ConfirmLineage(w.img, w.env, confirm), nil)
	for name, request := range requests {
		if r := request(w.img, w.env); r != nil && r.Code == controllerv1.ErrorCode_ERROR_CODE_UNCONFIRMED {
			t.Errorf("%s is refused of a confirmed lineage", name)
		}
	}
}

func TestConfigsCanChangeBeforeTheConfirmation(t *testing.T) {
	w := newWorld(t)
	w.cmdRestore(nil)
	for key, value := range map[string]string{"log.retention.ms": "-1", "unclean.leader.election.enable": "false"} {
		if d := AlterConfigs(w.img, w.env, setDefault(key, value)); d.Refused != nil || len(d.Batches) != 1 {
			t.Errorf("%s=%s: %+v", key, value, d)
		}
	}
}
