/** Icon paths on a 16 by 16 grid, stroked in the text colour. */
const PATHS = {
  sites: 'M2.5 3.5h11v3.5h-11zM2.5 9h11v3.5h-11zM5 5.25h.01M5 10.75h.01',
  apps: 'M2.5 3.5h11v9h-11zM2.5 6.5h11M4.5 5h.01',
  terminal: 'M3 4.5l3.5 3.5L3 11.5M8 12h5',
  connections: 'M2.5 5.5h10M10 3l2.5 2.5L10 8M13.5 10.5h-10M6 8l-2.5 2.5L6 13',
  folder: 'M2 4h4l1.5 1.5H14v7H2z',
  file: 'M4 2.5h5l3 3v8H4zM9 2.5v3h3',
  download: 'M8 3v7M5 7.5L8 10.5l3-3M3.5 13h9',
  rename: 'M3 13l.5-3L11 2.5 13.5 5 6 12.5zM9.5 4L12 6.5',
  trash: 'M3 4.5h10M6.5 4.5v-2h3v2M4.5 4.5l.5 9h6l.5-9M7 7v4M9 7v4',
  menu: 'M2.5 4h11M2.5 8h11M2.5 12h11',
  play: 'M5 3.5v9l7-4.5z',
  pause: 'M5.5 4v8M10.5 4v8',
  expand: 'M2.5 6V2.5H6M10 2.5h3.5V6M13.5 10v3.5H10M6 13.5H2.5V10',
  back: 'M9.5 3.5L5 8l4.5 4.5',
  audit: 'M3.5 2.5h9v11h-9zM6 5.5h4M6 8h4M6 10.5h2',
  settings:
    'M2.5 5H8M11.5 5h2M9.75 3.25a1.75 1.75 0 1 0 0 3.5 1.75 1.75 0 0 0 0-3.5zM2.5 11h2M8 11h5.5M6.25 9.25a1.75 1.75 0 1 0 0 3.5 1.75 1.75 0 0 0 0-3.5z',
  clock: 'M8 13.5a5.5 5.5 0 1 0 0-11 5.5 5.5 0 0 0 0 11zM8 5v3l2 1.5',
  search: 'M7 11.5a4.5 4.5 0 1 0 0-9 4.5 4.5 0 0 0 0 9zM10.5 10.5l3 3',
  copy: 'M5.5 5.5h8v8h-8zM10.5 5.5v-3h-8v8h3',
  check: 'M3 8.5l3.5 3.5L13 4.5',
  plus: 'M8 3v10M3 8h10',
  close: 'M4 4l8 8M12 4l-8 8',
  person: 'M8 7.5a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5zM3 13.5a5 5 0 0 1 10 0',
  machine: 'M2.5 3h11v7.5h-11zM5.5 13.5h5M8 10.5v3',
  shield: 'M8 2l5 2v4c0 3-2.2 5-5 6-2.8-1-5-3-5-6V4z',
  overview: 'M2.5 7.5L8 2.5l5.5 5M4 6.5v7h8v-7M6.75 13.5V10h2.5v3.5',
  leave: 'M9.5 5V2.5h-7v11h7V11M6.5 8h7M11.5 6l2 2-2 2',
} as const;

export type IconName = keyof typeof PATHS;

/** A decorative icon. It is hidden from screen readers, so it needs adjacent text or a button label. */
export function Icon({ name }: { readonly name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
