import { withApi } from '../../fixtures/api-client.ts';
import { unknownRoutes } from './coverage.ts';

it('knows an expensive request for every route', () =>
  withApi({}, ({ app }) => {
    const policies = new Map(app.policies).set('GET /new', 'read');
    expect(unknownRoutes({ policies })).toEqual(['GET /new']);
    return Promise.resolve();
  }));
