export { MvccStore } from './store.ts';
export type { MvccState } from './store.ts';
