// Programs that share no code with qed accept the log before and after a recovery.
import { itUnless } from '../fixtures/prerequisites.ts';
import { findProgram } from './harness/find-program.ts';
import { runOnFreePorts } from './harness/tutorial.ts';

const programs = ['fsck', 'omniwitness', 'generate_keys'].map((name) => findProgram(name, 'go'));
const [fsck = '', omniwitness = '', generateKeys = ''] = programs;

const script = `
'${generateKeys}' --origin=witness.example/w1 --out_priv=witness.sec --out_pub=witness.pub

run_log() {
  printf 'Logs:\\n  - Origin: %s\\n    URL: http://127.0.0.1:8800/\\n    PublicKey: %s\\n' \\
    example.org/audit/$1 "$(cat key-$1.pem.pub)" > logs.yaml
  '${omniwitness}' --private_key_path=witness.sec --additional_logs=logs.yaml --db_file=witness.db \\
    --listen=127.0.0.1:8080 --metrics_listen=127.0.0.1:8081 &
  qed start -p data -y key-$1.pem --origin example.org/audit/$1 --witness-policy trust-$1.txt --witness-every 1 --archive archive-$1 &
  node=$!
  until curl -sf -o /dev/null http://127.0.0.1:8800/readyz; do kill -0 $node; sleep 0.1; done
  qed client add --event "event $1" --trust trust-$1.txt
  qed client membership --event "event 1" --trust trust-$1.txt
  curl -sf http://127.0.0.1:8800/checkpoint
  '${fsck}' --storage_url=http://127.0.0.1:8800/ --public_key=key-$1.pem.pub --ui=false
  kill $(jobs -p); wait
  qed archive serve archive-$1 --trust key-$1.pem.pub --http-addr 127.0.0.1:8800 --public-proofs &
  until curl -sf -o /dev/null http://127.0.0.1:8800/checkpoint; do kill -0 $!; sleep 0.1; done
  '${fsck}' --storage_url=http://127.0.0.1:8800/ --public_key=key-$1.pem.pub --ui=false
  kill $!; wait
}

for n in 1 2; do qed generate keypair --origin example.org/audit/$n -o key-$n.pem; done
cat > trust-1.txt <<END
log $(cat key-1.pem.pub)
witness w1 $(cat witness.pub) http://127.0.0.1:8080
quorum w1
END
run_log 1
qed recover --trust trust-1.txt -y key-2.pem -p data --archive archive-2 > trust-2.txt
run_log 2
`;

const itWithPrograms = itUnless(
  programs.includes(undefined) && 'install the programs of docs/guides/public-tools.md',
);

itWithPrograms('omniwitness cosigns and fsck verifies the log and its archive under both keys', async () => {
  const out = await runOnFreePorts(script);
  for (const n of [1, 2])
    expect(out).toMatch(
      new RegExp(`^example.org/audit/${n}\n(?:.+\n)+\n(?:— .+\n)*— witness.example/w1 `, 'm'),
    );
});

const mlDsaScript = `
'${generateKeys}' --mldsa --origin=witness.example/w1 --out_priv=witness.sec --out_pub=witness.pub
'${generateKeys}' --mldsa --origin=witness.example/w1 --out_priv=other.sec --out_pub=other.pub
'${generateKeys}' --origin=witness.example/w1 --out_priv=ed25519.sec --out_pub=ed25519.pub
qed generate keypair --origin example.org/audit -o key.pem
for key in witness other ed25519; do
  printf 'log %s\\nwitness w1 %s http://127.0.0.1:8080\\nquorum w1\\n' "$(cat key.pem.pub)" "$(cat $key.pub)" > $key.txt
done
printf 'Logs:\\n  - Origin: example.org/audit\\n    URL: http://127.0.0.1:8800/\\n    PublicKey: %s\\n' \\
  "$(cat key.pem.pub)" > logs.yaml
'${omniwitness}' --private_key_path=witness.sec --additional_logs=logs.yaml --db_file=witness.db \\
  --listen=127.0.0.1:8080 --metrics_listen=127.0.0.1:8081 &
qed start -p data -y key.pem --origin example.org/audit --witness-policy witness.txt --witness-every 1 --archive archive &
node=$!
until curl -sf -o /dev/null http://127.0.0.1:8800/readyz; do kill -0 $node; sleep 0.1; done
qed client add --event one --trust witness.txt
qed client membership --event one --trust witness.txt --save proof.json
qed client membership --event one --trust witness.txt --save-tlog-proof one.tlog-proof
qed audit http://127.0.0.1:8800 --trust witness.txt
kill $(jobs -p); wait
qed audit archive --trust witness.txt
for file in proof.json one.tlog-proof; do
  for key in witness other ed25519; do
    qed verify $file --event one --trust $key.txt && status=0 || status=$?
    echo "$file under $key: $status"
  done
done
`;

itWithPrograms(
  'omniwitness cosigns with only an ML-DSA-44 key, and saved proofs verify under no other',
  async () => {
    const out = await runOnFreePorts(mlDsaScript);
    expect(out.match(/^\S+ under \w+: \d+$/gm)).toEqual(
      ['proof.json', 'one.tlog-proof'].flatMap((file) => [
        `${file} under witness: 0`,
        `${file} under other: 2`,
        `${file} under ed25519: 2`,
      ]),
    );
  },
);
