// The table and charts of `cinnabar bench device --html`. It continues harness/page.html.in.
const ETCD_P99_NS = 10e6;
table(main, data.results, {
  [`records of ${size(data.results[0].record_bytes)}`]: row => row.case,
  "per second": row => count(row.records_per_s.median),
  "p50": row => time(row.force_ns_p50),
  "p99": row => time(row.force_ns_p99),
  "p99.9": row => time(row.force_ns_p999),
  "maximum": row => time(row.force_ns_max)});

add(main, "h2", "Latency over time");
const charts = add(main, "div");
charts.className = "charts";
const all = data.results.flatMap(row => row.over_time);
const end = Math.max(...all.map(interval => interval.s));
for (const row of data.results) {
  const points = (label, key, colour) => ({
    label, data: row.over_time.map(interval => ({x: interval.s, y: interval[key]})),
    backgroundColor: colour, borderColor: colour, pointRadius: 2.5});
  const limit = {label: "etcd's limit for p99", data: [0, end].map(x => ({x, y: ETCD_P99_NS})),
                 showLine: true, pointRadius: 0, borderWidth: 1, borderDash: [5, 3],
                 borderColor: COLOURS[0], backgroundColor: COLOURS[0]};
  new Chart(addChart(charts, row.case, "A stall is a high point. In the gaps, other cases ran."), {
    type: "scatter",
    data: {datasets: [points("slowest force", "max_ns", COLOURS[1]),
                      points("mean", "mean_ns", COLOURS[5]), limit]},
    options: {
      scales: {
        x: {min: 0, title: {display: true, text: "seconds"}},
        y: {...logarithmic("time of a force", time),
            min: Math.min(ETCD_P99_NS, ...all.map(interval => interval.mean_ns)) / 1.5,
            max: Math.max(ETCD_P99_NS, ...all.map(interval => interval.max_ns)) * 1.5}},
      plugins: {
        legend: {position: "bottom", labels: {boxWidth: 8, boxHeight: 8}},
        tooltip: {callbacks: {label: item => `${item.dataset.label}: ${time(item.parsed.y)}`}}}}});
}
