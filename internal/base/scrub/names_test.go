package scrub

import (
	"fmt"
	"strings"
	"testing"
)

func TestASecretsNameIsRecognizedInAnySpelling(t *testing.T) {
	const value = "/Zq7xK2mPv9LwRt4Yb8Nc3Hd=" // in base64, and no path
	for name := range strings.FieldsSeq(`encryptionKey EncryptionKey encryption-key ENCRYPTION_KEY encryption.key encryptionkey ENCRYPTIONKEY
		encryptionKeyHex key2 sseCKey APIKey apiKeys privateKey secretAccessKey passPhrase pass-phrase gpgPassphrase cipherPass dbpass dbPwd
		authToken tokenValue SASToken azureSas clientSecret secret_id PGPASSWORD userPassword2 credentials authData passcode ENCRYPTIONKEYHEX`) {
		for _, form := range []string{
			"--%s=%s kept", "--%s %s kept", "%s=%s kept", "%s = '%s' kept", `{"%s": "%s"} kept`, "{'%s': '%s'} kept", "['--%s', '%s'] kept",
			"--opts=--%s=%s kept",
		} {
			if got := Words(fmt.Sprintf(form, name, value)); strings.Contains(got, "Zq7") || !strings.HasSuffix(got, " kept") {
				t.Errorf("unlearned: %s", got)
			}
		}
		for _, settings := range []string{`{"tape":{"%s":"%s"}}`, `{"tape":[{"%s":"%s"}]}`, `{"tape":{"command":"get --%s %s"}}`} {
			var s Scrubber
			raw := fmt.Appendf(nil, settings, name, value)
			s.Study(raw)
			if s.Text("got "+value) != "got ***" {
				t.Errorf("%s taught nothing", raw)
			}
			if got := new(Scrubber).Answer(fmt.Appendf(nil, `{"raw":%s}`, raw)); strings.Contains(string(got), "Zq7") {
				t.Errorf("served: %s", got)
			}
		}
	}
}

func TestHarmlessNamesAndPathsStayReadable(t *testing.T) {
	for text := range strings.FieldsSeq(`keyfile=server.key --key-file=k keyFile=k sslkey=client.key passfile=pgpass pgpass=pgpass keep_data=True
		password_encryption=md5 passwordEncryption=md5 --password-file=secret.txt tokenTTL=3600 keyspace=shop bypass=never primary_key=id
		--tlsKey=/etc/ssl/Client.key ssl_key_file=server.key tokenizer=simple key=leader keepalives=1 passwordcheck.min_password_length=8
		keyPrefix=backups KMS_KEY_NAME=shop WALG_LIBSODIUM_KEY_TRANSFORM=base64 app.settings.jwt_exp=3600 PWD=/var/lib OLDPWD=/root
		SSH_ASKPASS=/usr/bin/ask`) {
		name, value, _ := strings.Cut(text, "=")
		if Words(text) != text || Holds(name, value) && name != "key" {
			t.Errorf("%s is taken for a secret: %s", text, Words(text))
		}
	}
}

func TestEachLineOfASecretIsHidden(t *testing.T) {
	var s Scrubber
	s.Study([]byte(`{"privateKey":"first line\nsecond line\n"}`))
	if got := s.Text("said: second line"); got != "said: ***" {
		t.Error(got)
	}
}

func TestAPasswordMayBeginWithASlash(t *testing.T) {
	for _, name := range []string{"--db-pass", "MYSQL_PWD", "password"} {
		if got := Words(name + "=/x7!q"); got != name+"=***" {
			t.Error(got)
		}
	}
}
