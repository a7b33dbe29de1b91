package servers

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net"
	"strings"
	"time"
)

// loginSettings makes a CA, and returns the settings of the listeners OAUTH and MUTUAL.
func (k *Kafka) loginSettings() []string {
	k.t.Helper()
	k.CA, _ = k.Certificate("Kafka's CA")
	certificate, key := k.Certificate("broker")
	oneLine := strings.NewReplacer("\n", `\n`).Replace
	return []string{
		"listener.name.oauth.sasl.enabled.mechanisms=OAUTHBEARER",
		"listener.name.oauth.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
		"listener.name.mutual.ssl.client.auth=required", "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/",
		"ssl.keystore.type=PEM", "ssl.keystore.certificate.chain=" + oneLine(certificate), "ssl.keystore.key=" + oneLine(key),
		"ssl.truststore.type=PEM", "ssl.truststore.certificates=" + oneLine(k.CA),
	}
}

// Certificate returns a certificate of user for the address TLS, and its key, in PEM. The first call, by
// StartKafka, makes the CA.
func (k *Kafka) Certificate(user string) (certificate, key string) {
	k.t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		k.t.Fatal(err)
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: user}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}
	if k.issuer == nil {
		template.IsCA, template.KeyUsage = true, x509.KeyUsageCertSign
		k.issuer, k.issuerKey = template, private
	}
	signed, err := x509.CreateCertificate(rand.Reader, template, k.issuer, private.Public(), k.issuerKey)
	if err != nil {
		k.t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		k.t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

// Token returns a token of user for the address OAuth, which expires after lifetime. Kafka's default
// validator takes tokens without a signature.
func (k *Kafka) Token(user string, lifetime time.Duration) string {
	encode, expiry := base64.RawURLEncoding.EncodeToString, time.Now().Add(lifetime).Unix()
	return encode([]byte(`{"alg":"none"}`)) + "." + encode(fmt.Appendf(nil, `{"sub":%q,"exp":%d}`, user, expiry)) + "."
}
