// Stands in for the application's database. Names exist only here: the log has the identifiers.
const table = (rows) => new Map(Object.entries(rows));

export const customers = table({
  acme: {
    name: 'Acme',
    accent: '#5b3df5',
    admin: 'usr_80',
    users: table({ usr_80: 'Dana Weiss', usr_81: 'Alice Ng', usr_82: 'Bob Okafor' }),
    documents: table({ doc_3: 'Q3 forecast', doc_4: 'Hiring plan' }),
    statuses: table({ doc_3: 'draft', doc_4: 'draft' }),
  },
  globex: {
    name: 'Globex',
    accent: '#0b6bcb',
    admin: 'usr_90',
    users: table({ usr_90: 'Emil Novak', usr_91: 'Carol Diaz' }),
    documents: table({ doc_7: 'Supplier list' }),
    statuses: table({ doc_7: 'draft' }),
  },
});
