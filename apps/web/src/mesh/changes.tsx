import type { access } from '@xylem/wire/access';
import { describeChange } from './describe-change.ts';

const TIME = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' });

export function LatestChanges({ changes }: { readonly changes: access.MeshChanges | undefined }) {
  const lines = (changes?.entries ?? [])
    .map((change) => ({ time: new Date(Number(change.timeMs)), text: describeChange(change) }))
    .filter(({ text }) => text !== '');
  return (
    <section class="story changes" aria-labelledby="latest-changes">
      <h2 id="latest-changes">Latest changes</h2>
      {lines.length === 0 && <p class="dim">{changes ? 'Nothing has changed yet.' : 'No registry responds.'}</p>}
      {lines.map(({ time, text }, index) => (
        <p key={index}>
          <time class="dim" dateTime={time.toISOString()}>
            {TIME.format(time)}
          </time>
          {text}
        </p>
      ))}
    </section>
  );
}
