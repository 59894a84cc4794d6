import { accessSummary } from './summary.ts';

const MAX_ROWS = 20;

/** Lists the nodes that the user can request and that match the search text. */
export function RequestableNodes({ search }: { readonly search: string }) {
  const words = search.toLowerCase().split(/\s+/);
  const nodes = accessSummary.value.requestable.filter(({ name, ports, labels }) =>
    words.every(
      (word) =>
        name.includes(word) || ports.includes(word) || labels.some((label) => label.toLowerCase().includes(word)),
    ),
  );
  if (nodes.length === 0) return null;
  return (
    <section class="card" aria-labelledby="on-request">
      <header>
        <h2 id="on-request">Available on request</h2>
        {nodes.length > MAX_ROWS && <span class="dim end">{nodes.length - MAX_ROWS} more. Search to find them.</span>}
        {nodes.length > 1 && (
          <a class={nodes.length > MAX_ROWS ? 'button' : 'button end'} href="/access/" children="Request several" />
        )}
      </header>
      <ul class="rows on-request">
        {nodes.slice(0, MAX_ROWS).map(({ name, ports, privileges }) => (
          <li key={name}>
            <b>{name}</b>
            <span class="ports">
              {ports.join(', ')}
              {privileges.length > 0 && ` as ${privileges.join(', ')}`}
            </span>
            <span class="actions">
              <a class="button" href={`/access/${name}`} aria-label={`Request access to ${name}`}>
                Request access
              </a>
            </span>
          </li>
        ))}
      </ul>
    </section>
  );
}
