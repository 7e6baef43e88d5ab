package qed

import (
	"net/http"
	"reflect"
	"testing"
)

// net/http reads the variables once per process, so a test cannot set them.
func TestDefaultTransportUsesTheProxyOfTheEnvironment(t *testing.T) {
	pooled, isStandard := defaultTransport().(*http.Transport)
	if !isStandard || reflect.ValueOf(pooled.Proxy).Pointer() != reflect.ValueOf(http.ProxyFromEnvironment).Pointer() {
		t.Fatal("the default transport ignores HTTPS_PROXY")
	}
}
