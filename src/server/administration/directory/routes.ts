// Routes that suggest label and tenant names. They use POST to keep the names out of URLs.
import { type FastifyReply } from 'fastify';
import { z } from 'zod';
import { type App } from '../../http-toolkit/create-server.ts';
import { jsonBody } from '../../http-toolkit/request-body.ts';
import { tenant as tenantSchema } from '../../http-toolkit/schemas.ts';
import { tenantFor } from '../../http-toolkit/tenant-access.ts';
import { type Node } from '../../runtime/node.ts';
import { LABEL_BYTES_MAX } from '../../../core/protocol/labels.ts';
import { createSuggestions } from './suggestions.ts';

const NAMES_MAX = 20;
const TENANTS_MAX = 500;

const search = {
  text: z.string().max(LABEL_BYTES_MAX).default('').describe('a substring, in any case'),
};

const labelsBody = z
  .strictObject({ ...search, tenant: tenantSchema })
  .meta({ id: 'LabelSuggestionsRequest', examples: [{ text: 'alice' }] });
const tenantsBody = z
  .strictObject({
    ...search,
    limit: z.int().min(1).max(TENANTS_MAX).default(NAMES_MAX).describe('the most names to return'),
  })
  .meta({ id: 'TenantSuggestionsRequest', examples: [{ text: '' }] });

const response = {
  200: z.object({ names: z.array(z.string()).describe('best match first') }).meta({ id: 'Suggestions' }),
};

const UNPROVEN = 'The result is not proven and may be incomplete.';

/** Runs a read in the turn of the request's owner. */
type Schedule = (
  reply: FastifyReply,
  read: () => Promise<string[]>,
  options?: { readonly tenant: string | undefined },
) => Promise<string[]>;

export function directoryRoutes(app: App, node: Pick<Node, 'reader'>, schedule: Schedule): void {
  const suggestions = createSuggestions(node.reader);
  app.post(
    '/suggestions/labels',
    {
      config: { scope: 'read-tenant' },
      schema: {
        tags: ['read'],
        operationId: 'suggestLabels',
        summary: 'Suggest labels of a tenant',
        description: `Needs the scope \`read\`. ${UNPROVEN} It is empty for a token that is bound to a label.`,
        body: labelsBody,
        response,
      },
    },
    async (request, reply) => {
      const { credential } = request;
      const { text, tenant: requested } = jsonBody(labelsBody, request);
      const tenant = tenantFor(credential, requested);
      const names =
        credential.label === undefined
          ? await schedule(reply, () => suggestions.labels(tenant, text, NAMES_MAX), { tenant })
          : [];
      if (names.length > 0) await app.countRead?.(request, 'reads', '/suggestions/labels', { tenant });
      return { names };
    },
  );
  app.post(
    '/suggestions/tenants',
    {
      config: { scope: 'read-private' },
      schema: {
        tags: ['read'],
        operationId: 'suggestTenants',
        summary: 'Suggest tenant names',
        description: `Needs an unbound key with the scope \`read\`. ${UNPROVEN}`,
        body: tenantsBody,
        response,
      },
    },
    async (request, reply) => {
      const { text, limit } = jsonBody(tenantsBody, request);
      const names = await schedule(reply, () => suggestions.tenants(text, limit));
      if (names.length > 0) await app.countRead?.(request, 'reads', '/suggestions/tenants', 'all-tenants');
      return { names };
    },
  );
}
