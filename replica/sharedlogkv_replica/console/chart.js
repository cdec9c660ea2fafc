// A number with a small chart of its recent values. The vertical axis begins at 0.

import { html, useState } from "./view.js";

export const CHART_SECONDS = 120;
const MIN_SECONDS = 20; // the time axis grows from here, so that the first points are visible
const [WIDTH, HEIGHT] = [300, 64];

/** `points` are `{seconds, value}` in ascending time. `floor` is the lowest top of the vertical axis. */
export function Chart({ title, points, format, floor, note }) {
  const [pointer, setPointer] = useState(null); // share of the width
  const last = points.at(-1);
  const span = Math.max(MIN_SECONDS, last ? last.seconds - points[0].seconds : 0);
  const peak = Math.max(0, ...points.map(({ value }) => value));
  const x = ({ seconds }) => WIDTH * (1 - (last.seconds - seconds) / span);
  const y = ({ value }) => HEIGHT - 1 - ((HEIGHT - 2) * value) / Math.max(floor, peak * 1.15);
  const line = points.map((point) => `${x(point).toFixed(1)},${y(point).toFixed(1)}`).join(" ");
  const pointed = pointer === null ? undefined : points.find((point) => x(point) >= pointer * WIDTH);
  const follow = ({ clientX, currentTarget }) => {
    const { left, width } = currentTarget.getBoundingClientRect();
    setPointer((clientX - left) / width);
  };
  return html`
    <section class="chart card">
      <h2>${title}</h2>
      <p>
        <span class="figure">${last ? format((pointed ?? last).value) : "–"}</span>
        <span class="muted">${pointed ? `${Math.round(last.seconds - pointed.seconds)} s ago` : note}</span>
      </p>
      <svg
        viewBox="0 0 ${WIDTH} ${HEIGHT}" preserveAspectRatio="none" aria-hidden="true"
        onPointerMove=${follow} onPointerLeave=${() => setPointer(null)}
      >
        ${last && html`<polygon points="${x(points[0])},${HEIGHT} ${line} ${WIDTH},${HEIGHT}" />`}
        ${last && html`<polyline points=${line} />`}
        ${pointed && html`<line x1=${x(pointed)} x2=${x(pointed)} y1="0" y2=${HEIGHT} />`}
      </svg>
      <footer class="hint"><span>Last ${Math.round(span)} s</span><span>Peak ${format(peak)}</span></footer>
    </section>
  `;
}
