import { isScreenReaderMode } from './screen-reader.ts';

const THEME = {
  background: '#1a1b19',
  foreground: '#dcdfd6',
  cursor: '#dcdfd6',
  selectionBackground: '#3c5c4a',
  black: '#2b2d28',
  red: '#e5786d',
  green: '#7cc99b',
  yellow: '#dcae4d',
  blue: '#7aa7e0',
  magenta: '#c493d6',
  cyan: '#6cc5c1',
  white: '#dcdfd6',
  brightBlack: '#7d8176',
  brightRed: '#f2948a',
  brightGreen: '#96dcb3',
  brightYellow: '#efc873',
  brightBlue: '#9bc0ee',
  brightMagenta: '#d8b0e6',
  brightCyan: '#8fdcd8',
  brightWhite: '#f5f7f1',
};

export const TERMINAL_OPTIONS = {
  theme: THEME,
  fontFamily: "ui-monospace, 'SF Mono', 'Cascadia Mono', 'DejaVu Sans Mono', monospace",
  fontSize: 13,
  lineHeight: 1.25,
  screenReaderMode: isScreenReaderMode(),
};
