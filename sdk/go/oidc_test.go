package qed

import (
	"encoding/base64"
	"testing"
)

func TestOIDCTokenIsUnbound(t *testing.T) {
	claims := base64.RawURLEncoding.EncodeToString([]byte(`{"iss":"https://a.test","sub":"1","tenant":"x"}`))
	_, tenant, err := readCredential("eyJhbGci."+claims+".c", Tenant{})
	if err != nil || !tenant.isZero() {
		t.Fatalf("got tenant %v and error %v", tenant, err)
	}
}
