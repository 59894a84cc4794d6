import type { MetricDefinition } from './names.ts';

export type MetricLabels<Label extends string> = Readonly<Record<Label, string>>;

/** A monotonic counter that is cheap enough for hot paths. */
export interface Counter {
  add(amount?: number): void;
}

/** A counter with one label, whose values are known in advance. */
export interface CounterBy<Value extends string> {
  add(value: Value, amount?: number): void;
}

export interface Histogram {
  record(value: number): void;
}

/** A counter whose series are created on first use, up to DYNAMIC_SERIES_LIMIT. */
export interface LabelledCounter<Label extends string> {
  add(labels: MetricLabels<Label>, amount?: number): void;
}

/** A histogram whose series are created on first use, up to DYNAMIC_SERIES_LIMIT. */
export interface LabelledHistogram<Label extends string> {
  record(labels: MetricLabels<Label>, value: number): void;
}

/**
 * Decides at each scrape whether a series is kept.
 *
 * @param isFull Whether the metric has reached DYNAMIC_SERIES_LIMIT.
 */
type SeriesFilter<Label extends string> = (labels: MetricLabels<Label>, isFull: boolean) => boolean;

export interface Sample<Label extends string> {
  /** A service may omit a label that does not apply to it. */
  readonly labels: Partial<MetricLabels<Label>>;
  readonly value: number;
}

/** A registry of Prometheus metrics. Each metric must be registered exactly once. */
export interface Metrics {
  counter(definition: MetricDefinition<never>): Counter;
  /** Registers a counter with every series initialized to 0, so that the first event shows as an increase. */
  counterBy<Label extends string, Value extends string>(
    definition: MetricDefinition<Label>,
    values: readonly Value[],
  ): CounterBy<Value>;
  /** @param initial Series that are reported as 0 before their first use. */
  labelledCounter<Label extends string>(
    definition: MetricDefinition<Label>,
    initial?: readonly MetricLabels<Label>[],
    keep?: SeriesFilter<Label>,
  ): LabelledCounter<Label>;
  histogram(definition: MetricDefinition<never>): Histogram;
  /** @param initial Series that are reported as empty before their first use. */
  labelledHistogram<Label extends string>(
    definition: MetricDefinition<Label>,
    initial?: readonly MetricLabels<Label>[],
    keep?: SeriesFilter<Label>,
  ): LabelledHistogram<Label>;
  /** Registers a metric whose value is read at each scrape: a number, or samples if the metric has labels. */
  observe<Label extends string>(
    definition: MetricDefinition<Label>,
    read: () => number | readonly Sample<Label>[],
  ): void;
  /** Prometheus text exposition format 0.0.4. */
  render(): string;
}

/** Maximum number of series per observed metric (about 60 bytes each). The rest are summed under `other`. */
export const SERIES_LIMIT = 10_000;
/**
 * Maximum number of series per labelled counter or histogram. Label values beyond the limit are counted under `other`.
 */
export const DYNAMIC_SERIES_LIMIT = 200;
const OVERFLOW = 'other';
/** Histogram bounds in seconds, covering the latency range of dials and pings. */
const SECONDS_BUCKETS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30];

/** @param target Labels of the `target_info` metric, which identifies the process. */
export function createMetrics(target: Readonly<Record<string, string>>): Metrics {
  return new PlainMetrics(target);
}

class PlainMetrics implements Metrics {
  readonly #target: Readonly<Record<string, string>>;
  /** The function that renders each metric, by metric name. */
  readonly #metrics = new Map<string, () => readonly string[]>();

  constructor(target: Readonly<Record<string, string>>) {
    this.#target = target;
  }

  counter(definition: MetricDefinition<never>): Counter {
    let total = 0;
    this.observe(definition, () => total);
    return { add: (amount = 1) => void (total += amount) };
  }

  counterBy<Label extends string, Value extends string>(
    definition: MetricDefinition<Label>,
    values: readonly Value[],
  ): CounterBy<Value> {
    const [label = ''] = definition.labels;
    const totals = new Map(values.map((value) => [value, 0]));
    this.#add(definition, (name) => [...totals].map(([value, total]) => line(name, { [label]: value }, total)));
    return { add: (value, amount = 1) => void totals.set(value, (totals.get(value) ?? 0) + amount) };
  }

  labelledCounter<Label extends string>(
    definition: MetricDefinition<Label>,
    initial: readonly MetricLabels<Label>[] = [],
    keep?: SeriesFilter<Label>,
  ): LabelledCounter<Label> {
    const series = new SeriesSet(definition.labels, initial, () => ({ total: 0 }), keep);
    this.#add(definition, (name) => series.all().map(({ labels, state }) => line(name, labels, state.total)));
    return { add: (labels, amount = 1) => void (series.get(labels).total += amount) };
  }

  histogram(definition: MetricDefinition<never>): Histogram {
    const buckets = new Buckets(definition.bounds);
    this.#add(definition, (name) => buckets.lines(name, {}));
    return buckets;
  }

  labelledHistogram<Label extends string>(
    definition: MetricDefinition<Label>,
    initial: readonly MetricLabels<Label>[] = [],
    keep?: SeriesFilter<Label>,
  ): LabelledHistogram<Label> {
    const series = new SeriesSet(definition.labels, initial, () => new Buckets(definition.bounds), keep);
    this.#add(definition, (name) => series.all().flatMap(({ labels, state }) => state.lines(name, labels)));
    return { record: (labels, value) => series.get(labels).record(value) };
  }

  observe<Label extends string>(
    definition: MetricDefinition<Label>,
    read: () => number | readonly Sample<Label>[],
  ): void {
    this.#add(definition, (name) => {
      const value = read();
      return typeof value === 'number' ? [line(name, {}, value)] : bounded(value).map((one) => sampleLine(name, one));
    });
  }

  render(): string {
    const info = [
      '# HELP target_info Target metadata',
      '# TYPE target_info gauge',
      line('target_info', this.#target, 1),
    ];
    return `${[...info, ...[...this.#metrics.values()].flatMap((lines) => lines())].join('\n')}\n`;
  }

  #add({ name: dotted, kind, help }: MetricDefinition, lines: (name: string) => readonly string[]): void {
    const plain = dotted.replaceAll('.', '_');
    const name = kind === 'counter' ? `${plain}_total` : plain;
    const head = [`# HELP ${name} ${help}`, `# TYPE ${name} ${kind}`];
    this.#metrics.set(name, () => {
      const series = lines(name);
      return series.length === 0 ? [] : [...head, ...series];
    });
  }
}

/** One series of a histogram. */
class Buckets implements Histogram {
  readonly #bounds: readonly number[];
  /** Values per bucket, not cumulative; the last bucket has no upper bound. */
  readonly #counts: number[];
  #sum = 0;

  constructor(bounds: readonly number[] = SECONDS_BUCKETS) {
    this.#bounds = bounds;
    this.#counts = [...bounds, Infinity].map(() => 0);
  }

  record(value: number): void {
    const bucket = this.#bounds.findIndex((bound) => value <= bound);
    const index = bucket === -1 ? this.#bounds.length : bucket;
    this.#counts[index] = (this.#counts[index] ?? 0) + 1;
    this.#sum += value;
  }

  lines(name: string, labels: MetricLabels<string>): readonly string[] {
    let count = 0;
    const buckets = this.#counts.map((own, index) => {
      count += own;
      return line(`${name}_bucket`, { ...labels, le: `${this.#bounds[index] ?? '+Inf'}` }, count);
    });
    return [...buckets, line(`${name}_sum`, labels, this.#sum), line(`${name}_count`, labels, count)];
  }
}

interface Series<State> {
  readonly labels: MetricLabels<string>;
  readonly state: State;
}

/** The series of one metric, keyed by their label values. */
class SeriesSet<Label extends string, State> {
  readonly #names: readonly Label[];
  readonly #create: () => State;
  readonly #keep: SeriesFilter<Label> | undefined;
  readonly #series = new Map<string, Series<State>>();

  constructor(
    names: readonly Label[],
    initial: readonly MetricLabels<Label>[],
    create: () => State,
    keep?: SeriesFilter<Label>,
  ) {
    this.#keep = keep;
    this.#names = names;
    this.#create = create;
    for (const labels of initial) this.get(labels);
  }

  get(labels: MetricLabels<Label>): State {
    // A series of one label is found without an allocation, because some are used for every request.
    const only = this.#names.length === 1 ? this.#names[0] : undefined;
    const known = only === undefined ? undefined : this.#series.get(labels[only]);
    if (known !== undefined) return known.state;
    const values = this.#names.map((name) => labels[name]);
    const hasRoom = this.#series.size < DYNAMIC_SERIES_LIMIT || this.#series.has(values.join('\0'));
    return this.#stateOf(hasRoom ? values : values.map(() => OVERFLOW));
  }

  all(): readonly Series<State>[] {
    const isFull = this.#series.size >= DYNAMIC_SERIES_LIMIT;
    const overflow = this.#names.map(() => OVERFLOW).join('\0');
    for (const [key, { labels }] of this.#series)
      if (key !== overflow && this.#keep?.(labels, isFull) === false) this.#series.delete(key);
    return [...this.#series.values()];
  }

  #stateOf(values: readonly string[]): State {
    const key = values.join('\0');
    const known = this.#series.get(key);
    if (known !== undefined) return known.state;
    const labels = Object.fromEntries(this.#names.map((name, index) => [name, values[index] ?? '']));
    const state = this.#create();
    this.#series.set(key, { labels, state });
    return state;
  }
}

function bounded(samples: readonly Sample<string>[]): readonly Sample<string>[] {
  const rest = samples.slice(SERIES_LIMIT);
  const [first] = rest;
  if (first === undefined) return samples;
  const labels = Object.fromEntries(Object.keys(first.labels).map((label) => [label, OVERFLOW]));
  return [...samples.slice(0, SERIES_LIMIT), { labels, value: rest.reduce((sum, { value }) => sum + value, 0) }];
}

function sampleLine(name: string, { labels, value }: Sample<string>): string {
  return line(name, labels, value);
}

/** Formats one sample. It avoids temporary arrays because a scrape may call it tens of thousands of times. */
function line(name: string, labels: Partial<MetricLabels<string>>, value: number): string {
  let pairs = '';
  for (const label in labels) pairs += `${pairs === '' ? '' : ','}${label}="${escaped(labels[label] ?? '')}"`;
  return pairs === '' ? `${name} ${value}` : `${name}{${pairs}} ${value}`;
}

/** Escapes a label value for the Prometheus exposition format. */
function escaped(text: string): string {
  if (!/[\\\n"]/.test(text)) return text;
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n').replaceAll('"', '\\"');
}
