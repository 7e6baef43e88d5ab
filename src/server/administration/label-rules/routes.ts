// The route that logs label rules. Readers verify rules through their chain.
import { z } from 'zod';
import { checkTenantAccess } from '../../http-toolkit/auth.ts';
import { sendJson, type App } from '../../http-toolkit/create-server.ts';
import { jsonBody } from '../../http-toolkit/request-body.ts';
import { systemEventResponse, tenant } from '../../http-toolkit/schemas.ts';
import { type Node } from '../../runtime/node.ts';
import { withSnapshot } from '../../runtime/read/snapshot-signer.ts';
import {
  isPointer,
  isRuleName,
  POINTER_BYTES_MAX,
  RULE_TYPES,
  RULES_MAX,
} from '../../../core/protocol/label-rules/rule.ts';
import { rulesEvent } from '../../../core/protocol/system-events/label-rules.ts';
import { nonceQuery, saltFor } from '../change-nonce.ts';

const rule = z.strictObject({
  name: z.string().refine(isRuleName, 'must match [A-Za-z0-9._-]{1,64} and not be "qed" or "gateway"'),
  pointer: z.string().refine(isPointer, `must be a JSON Pointer of at most ${POINTER_BYTES_MAX} bytes`),
  type: z.enum(RULE_TYPES),
});

const rulesBody = z
  .strictObject({ rules: z.array(rule).max(RULES_MAX), tenant })
  .meta({ id: 'Rules', examples: [{ rules: [{ name: 'actor', pointer: '/user/name', type: 'value' }] }] });

const rulesResponse = systemEventResponse
  .extend({
    rules: z.array(rule),
    unaffectedTenants: z
      .array(z.string())
      .describe('for the default tenant: the tenants with their own rules'),
  })
  .meta({ id: 'RulesSet' });

export function rulesRoute(app: App, { reader, writer }: Node): void {
  app.post(
    '/rules',
    {
      config: { scope: 'admin' },
      schema: {
        tags: ['add'],
        operationId: 'setLabelRules',
        summary: 'Log label rules',
        description:
          'Replaces all rules of the tenant, for later events. POST /proofs/label with kind 6 proves the rules.',
        querystring: nonceQuery,
        body: rulesBody,
        response: { 201: rulesResponse },
      },
    },
    async (request, reply) => {
      const { rules, tenant: name } = jsonBody(rulesBody, request);
      if (name !== undefined) checkTenantAccess(request.credential);
      const value = { rules, tenant: name ?? null, salt: saltFor(request) };
      const { versionFirst: version } = await writer.addSystemEvent(
        rulesEvent,
        value,
        request.credential.name,
        name,
      );
      const unaffectedTenants =
        name === undefined ? reader.view.rules.values().flatMap((own) => own.tenant ?? []) : [];
      return sendJson(
        reply.code(201),
        withSnapshot({ version, rules, unaffectedTenants }, reader.signed(version)),
      );
    },
  );
}
