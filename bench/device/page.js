// The table and charts of `cinnabar bench device --html`. It continues harness/page.html.in.
const ETCD_P99_NS = 10e6;
table(main, data.results, {
  [`records of ${size(data.results[0].record_bytes)}`]: row => row.case,
  "per second": row => count(row.records_per_s.median),
  "p50": row => time(row.force_ns_p50),
  "p99": row => time(row.force_ns_p99),
  "p99.9": row => time(row.force_ns_p999),
  "maximum": row => time(row.force_ns_max)});

add(main, "p", "fdatasync fills a preallocated file, and fsync extends its file.");

const charts = addCharts("Latency");
percentileChart(charts, data.results.map(row => ({label: row.case, row})),
                {p50: "p50", p90: "p90", p99: "p99", p999: "p99.9", max: "maximum"},
                "The other charts show each case over time.");
const all = data.results.flatMap(row => row.over_time);
const times = [ETCD_P99_NS, ...all.flatMap(interval => [interval.mean_ns, interval.max_ns])];
const end = Math.max(...all.map(interval => interval.s));
for (const row of data.results) {
  const points = (label, key, colour, pointStyle) => ({
    label, data: row.over_time.map(interval => ({x: interval.s, y: interval[key]})),
    backgroundColor: colour, borderColor: colour, pointStyle, pointRadius: 3});
  const limit = {label: "etcd's limit for p99", data: [0, end].map(x => ({x, y: ETCD_P99_NS})),
                 showLine: true, pointRadius: 0, borderWidth: 1, borderDash: [5, 3],
                 pointStyle: "line", borderColor: COLOURS[4]};
  new Chart(addChart(charts, row.case, "A stall is a high point. In the gaps, other cases ran."), {
    type: "scatter",
    data: {datasets: [points("slowest force", "max_ns", COLOURS[0], "triangle"),
                      points("mean", "mean_ns", COLOURS[5], "circle"), limit]},
    options: {
      scales: {
        x: {min: 0, suggestedMax: end, title: {display: true, text: "seconds"}},
        y: logarithmic("time of a force", time, times)},
      plugins: {
        legend: {position: "bottom", labels: {usePointStyle: true, boxHeight: 7}},
        tooltip: {callbacks: {label: item => `${item.dataset.label}: ${time(item.parsed.y)}`}}}}});
}
