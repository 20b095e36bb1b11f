package localcluster

import "testing"

func TestPickedPortStaysReservedWithoutAListener(t *testing.T) {
	address, err := FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	if reservePort(address) {
		t.Errorf("%s can be picked again", address)
	}
}
