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

itUnless(programs.includes(undefined) && 'install the programs of docs/guides/public-tools.md')(
  'omniwitness cosigns and fsck verifies the log and its archive under both keys',
  async () => {
    const out = await runOnFreePorts(script);
    for (const n of [1, 2])
      expect(out).toMatch(
        new RegExp(`^example.org/audit/${n}\n(?:.+\n)+\n(?:— .+\n)*— witness.example/w1 `, 'm'),
      );
  },
);
