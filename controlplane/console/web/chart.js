// Charts over time. The legend shows the newest values, or those under the pointer, as text.

import uPlot from "./vendor/uplot.js";
import { clock } from "./format.js";
import { local, update } from "./state.js";
import { html } from "./ui.js";

const HEIGHT = 150;
const POINTS_MIN = 30;
const DECIMAL_STEPS = Array.from({ length: 12 }, (_, power) => [1, 2, 5].map((digit) => digit * 10 ** power)).flat();
export const BINARY_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);

// Returns a chart of a `MetricsHistory`:
// - `lines` by name, each a function from a point to a number, or to `undefined`;
// - `format` turns a number into text, `top` is the lowest end of the axis, and `steps` are the possible distances of its labels;
// - `marks`: moments to point out, in seconds.
export function chart(title, history, options) {
  // The time before a young cluster is left out.
  const skipped = Math.max(Math.min(history.points.findIndex(Boolean), history.points.length - POINTS_MIN), 0);
  const [step, points] = [history.step_seconds, history.points.slice(skipped)];
  const from = history.from_seconds + skipped * step;
  const pointer = local("pointer");
  const point = points[pointer.index ?? points.findLastIndex(Boolean)];
  const lines = Object.entries(options.lines);
  const data = [points.map((_, index) => from + index * step), ...lines.map(([, read]) => points.map((point) => (point && read(point)) ?? null))];
  const entry = ([name, read], index) => {
    const value = point ? read(point) : undefined;
    return html`<div class="line-${index}"><dt>${name}</dt><dd>${value === undefined ? "–" : options.format(value)}</dd></div>`;
  };
  return html`<section class="card chart">
    <header><h3>${title}</h3><small>${pointer.index === undefined ? "" : clock(1000 * data[0][pointer.index])}</small></header>
    <dl>${lines.map(entry)}</dl>
    <tenure-plot role="img" aria-label="${title} over time" .plot=${{ ...options, history, data, pointer, theme: document.documentElement.dataset.theme }}></tenure-plot>
  </section>`;
}

customElements.define("tenure-plot", class extends HTMLElement {
  #plot;
  #drawn;
  #resizes = new ResizeObserver(() => this.#drawn?.setSize({ width: this.clientWidth, height: HEIGHT }));

  set plot(plot) {
    const isNew = plot.history !== this.#plot?.history || plot.theme !== this.#plot.theme;
    this.#plot = plot;
    if (isNew) this.#drawn?.setData(plot.data);
  }

  connectedCallback() {
    this.#drawn = new uPlot(this.#options(), this.#plot.data, this);
    this.#resizes.observe(this);
  }

  disconnectedCallback() {
    this.#resizes.disconnect();
    this.#drawn.destroy();
  }

  // A canvas knows no variables of CSS.
  #colour(name, percent = 100) {
    this.style.color = `color-mix(in srgb, var(--${name}) ${percent}%, transparent)`;
    return getComputedStyle(this).color;
  }

  #options() {
    const { format, steps, data } = this.#plot;
    const axis = { stroke: () => this.#colour("muted"), font: `11px ${getComputedStyle(this).fontFamily}`, ticks: { show: false } };
    const times = (_, ticks, __, ___, seconds) => ticks.map((tick) => clock(1000 * tick).slice(0, seconds < 60 ? 8 : 5));
    const line = (_, index) => ({
      stroke: () => this.#colour(`line-${index}`),
      fill: () => this.#colour(`line-${index}`, index ? 0 : 12),
      width: 1.5,
      points: { size: 3, show: false, filter: loneValues },
    });
    return {
      width: this.clientWidth,
      height: HEIGHT,
      padding: [12, 16, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false }, sync: { key: "all" }, points: { size: 6 } },
      scales: { y: { range: (_, __, max) => [0, max > this.#plot.top ? max * 1.1 : this.#plot.top] } },
      axes: [
        { ...axis, grid: { show: false }, size: 24, space: 56, incrs: [20, 60, 120, 300, 600, 900, 1800], values: times },
        {
          ...axis,
          grid: { stroke: () => this.#colour("border"), width: 1 },
          size: 58,
          space: 28,
          values: (_, ticks) => ticks.map((tick) => (tick ? format(tick) : "0")),
          incrs: steps ?? DECIMAL_STEPS,
        },
      ],
      series: [{}, ...data.slice(1).map(line)],
      hooks: { setCursor: [({ cursor }) => this.#point(cursor.idx ?? undefined)], draw: [(drawn) => this.#mark(drawn)] },
    };
  }

  #point(index) {
    if (this.#plot.pointer.index !== index) update(this.#plot.pointer, { index });
  }

  #mark(drawn) {
    const { ctx, bbox } = drawn;
    ctx.save();
    ctx.fillStyle = this.#colour("muted");
    for (const left of this.#plot.marks.map((seconds) => drawn.valToPos(seconds, "x", true)).filter((left) => left >= bbox.left)) {
      for (let top = bbox.top; top < bbox.top + bbox.height; top += 6 * devicePixelRatio) ctx.fillRect(left, top, devicePixelRatio, 3 * devicePixelRatio);
    }
    ctx.restore();
  }
});

// Returns the indexes of values without neighbours, which no line would show.
function loneValues({ data }, line) {
  const values = data[line];
  return [...values.keys()].filter((index) => values[index] !== null && values[index - 1] == null && values[index + 1] == null);
}
