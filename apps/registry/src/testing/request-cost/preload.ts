/** Prepares the process of a registry whose costs are measured. */
import { OPERATIONS } from '../../api/table.ts';

// A request cannot hide its cost in memory that an earlier one left behind, if garbage is collected between them.
process.on('message', () => {
  gc?.({ type: 'major', flavor: 'last-resort' });
  process.send?.('done');
});

// No rate limit may spare the registry the work of a request.
for (const operation of OPERATIONS)
  if ('rateLimit' in operation) Object.assign(operation.rateLimit ?? {}, { burst: 10_000 });
