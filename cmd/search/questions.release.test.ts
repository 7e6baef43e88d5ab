// Searches give the counts of jq and grep, whenever the label rules were set.
import { execFileSync } from 'node:child_process';
import { findProgram } from '../../testutils/e2e/harness/find-program.ts';
import { cloudTrailLines } from '../../testutils/fixtures/cloudtrail.ts';
import { API_KEY, withMemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { describeUnless } from '../../testutils/fixtures/prerequisites.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';

/** Rules named after their paths. They make `name:text` exact, which changes no count here. */
const RULES =
  'eventSource=/eventSource eventName=/eventName errorCode=/errorCode userIdentity.userName=/userIdentity/userName';

/** Each query with its condition in jq. */
const CLOUDTRAIL = {
  '"not authorized"': 'text("not authorized")',
  'BENJAMIN *bucket*': 'text("benjamin") and text("bucket")',
  '-stratus': 'text("stratus") | not',
  'userIdentity.userName:benjamin': '.userIdentity.userName == "benjamin"',
  'userIdentity=benjamin': 'any(.userIdentity | ..; . == "benjamin")',
  'errorCode:*': '.errorCode',
  'errorCode=AccessDenied': '.errorCode == "AccessDenied"',
  'eventName IN (StopLogging, DeleteTrail)': '.eventName == "StopLogging" or .eventName == "DeleteTrail"',
  'errorMessage:"not authorized"': '.errorMessage // "" | test("not authorized")',
  'sourceIPAddress:192.168.0.0/16': '.sourceIPAddress | startswith("192.168.")',
  'errorCode:AccessDenied': '.errorCode == "AccessDenied"',
  '.errorCode:AccessDenied': '.errorCode == "AccessDenied"',
  'errorCode:*notfound*': '.errorCode // "" | test("notfound"; "i")',
  'errorCode:* -userIdentity.userName:benjamin': '.errorCode and .userIdentity.userName != "benjamin"',
  'eventSource:iam.amazonaws.com userIdentity.userName:benjamin':
    '.eventSource == "iam.amazonaws.com" and .userIdentity.userName == "benjamin"',
  'eventName:Decrypt OR eventName:Encrypt': '.eventName == "Decrypt" or .eventName == "Encrypt"',
  'eventName:Decrypt OR readOnly:false': '.eventName == "Decrypt" or .readOnly == false',
  'eventName:delete*': '.eventName | startswith("Delete")',
  'eventSource:s3.amazonaws.com NOT (eventName:Get* OR errorCode:*)':
    '.eventSource == "s3.amazonaws.com" and ((.eventName | startswith("Get")) or .errorCode | not)',
  'eventSource:sts.amazonaws.com authorized': '.eventSource == "sts.amazonaws.com" and text("authorized")',
  'sourceIPAddress:"AWS Internal"': '.sourceIPAddress == "AWS Internal"',
  'resources.type:"AWS::KMS::Key"': 'any(.resources[]?; .type == "AWS::KMS::Key")',
  'additionalEventData.bytesTransferredOut:>=400': '.additionalEventData.bytesTransferredOut >= 400',
  'additionalEventData.bytesTransferredOut:<1': '.additionalEventData.bytesTransferredOut == 0',
};

/** Each query with its pipeline. */
const SYSLOG = {
  'Failed password': 'grep -i failed | grep -i password',
  '"Failed password"': 'grep -i "failed password"',
  '"failed password" -root': 'grep -i "failed password" | grep -v root',
  '"invalid user"': 'grep -i "invalid user"',
  '203.0.113.1': 'grep -wF 203.0.113.1',
  '"[preauth]"': 'grep -F "[preauth]"',
  '"pam_unix(sshd:auth)"': 'grep -F "pam_unix(sshd:auth)"',
  'accepted OR closed': 'grep -iE "accepted|closed"',
  '(root OR admin) AND NOT password': 'grep -E "root|admin" | grep -v password',
  'user=root rhost:203.0.113.0/29': 'grep -E "rhost=203.0.113.[0-7] user=root"',
  '-ssh2': 'grep -v ssh2',
};

function syslogLine(i: number): string {
  const user = ['root', 'admin', 'alice', 'oracle', 'root'][i % 5]!;
  const host = `203.0.113.${i % 23}`;
  const messages = [
    `Failed password for ${user} from ${host} port ${40_000 + i} ssh2`,
    `Failed password for invalid user ${user} from ${host} port ${40_000 + i} ssh2`,
    `Accepted password for ${user} from ${host} port ${40_000 + i} ssh2`,
    `Invalid user ${user} from ${host}`,
    `Connection closed by ${host} [preauth]`,
    `pam_unix(sshd:auth): authentication failure; rhost=${host} user=${user}`,
    `password check failed for user (${user})`,
  ];
  return `Dec 10 ${new Date(i * 1000).toJSON().slice(11, 19)} host sshd[${i}]: ${messages[i % 7]!}`;
}

interface Answers {
  readonly lines: readonly string[];
  readonly counts: readonly number[];
}

/** The share of the lines that is imported before the rules are set. */
const TIMINGS = Object.entries({ before: 0, midway: 0.5, after: 1, never: undefined });

function agreesWith(queries: readonly string[], reference: () => Answers): void {
  let answers: Answers | undefined;
  it.each(TIMINGS)('has the same counts with rules set %s', (_, share) =>
    withMemoryServer(async ({ url, vkey }) => {
      const { lines, counts } = (answers ??= reference());
      async function qed(args: readonly string[], input: readonly string[] = []): Promise<string> {
        const stdin = Buffer.from(input.join('\n'));
        const { out, err, exitCode } = await runQed([...args, '-e', url, '-k', API_KEY, '--trust', vkey], {
          stdin,
        });
        expect({ args, err, exitCode }).toEqual({ args, err, exitCode: 0 });
        return out;
      }
      const cut = Math.floor(lines.length * (share ?? 1));
      if (cut > 0) await qed(['import'], lines.slice(0, cut));
      if (share !== undefined) await qed(['rules', 'set', ...RULES.split(' ')]);
      if (cut < lines.length) await qed(['import'], lines.slice(cut));
      expect(counts).not.toContain(0);
      for (const [at, query] of queries.entries())
        expect([query, await qed(['search', query, '--count'])]).toEqual([query, `${counts[at]!}\n`]);
    }),
  );
}

describe('a system log', () => {
  agreesWith(Object.keys(SYSLOG), () => {
    const lines = Array.from({ length: 500 }, (_, i) => syslogLine(i));
    const count = (pipeline: string) =>
      Number(execFileSync('sh', ['-c', `${pipeline} | wc -l`], { input: lines.join('\n') }));
    return { lines, counts: Object.values(SYSLOG).map(count) };
  });
});

describeUnless(!findProgram('jq') && 'there is no jq')('CloudTrail', () => {
  agreesWith(Object.keys(CLOUDTRAIL), () => {
    const counts = Object.values(CLOUDTRAIL).map((condition) => `(map(select(${condition})) | length)`);
    const program = `def text($part): [.. | strings, (objects | keys[])] | join("\\n") | test($part; "i"); [${counts.join()}]`;
    const lines = cloudTrailLines();
    const output = execFileSync('jq', ['-s', program], { input: lines.join('\n'), encoding: 'utf8' });
    return { lines, counts: JSON.parse(output) as number[] };
  });
});
