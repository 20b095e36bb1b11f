// The server renders every page, and every page works without this script. The script fetches the page again when the
// cluster changes or the slider moves, and lets htmx merge the result into the document.
"use strict";
(() => {
  const $ = id => document.getElementById(id);
  const uPlotAddress = document.currentScript.dataset.uplot;

  // ---- Showing a page

  const refreshInterval = 3000, refreshGap = 500; // the usual and the shortest time between two refreshes, in ms
  const intervals = {always: refreshInterval, changes: 10 * refreshInterval, never: Infinity}; // by data-refresh
  let wanted = null; // the newest request that has not been sent
  let loading = null; // the request in flight
  let loadedAt = Date.now(), outdated = false, dragging = false, pressed = false, addressTimer;

  // show replaces the content with that of an address. Only one request is in flight, so a fast drag skips moments.
  // address is a function, because a step is relative to the page that is shown when its turn comes.
  async function show(address, {push = false, background = false} = {}) {
    wanted = {address, push, background};
    if (loading?.background) loading.controller.abort();
    if (loading) return;
    while (wanted) {
      loading = {...wanted, controller: new AbortController()};
      wanted = null;
      try {
        await load(loading);
        if (!wanted && !dragging && $("moment")) $("moment").value = $("moment").defaultValue;
      } catch (error) {
        outdated = true; // #connection reports a console that does not answer
      }
      loadedAt = Date.now();
    }
    loading = null;
  }

  async function fetchPage(address, signal) {
    const response = await fetch(address, {headers: {"HX-Request": "true"}, signal: AbortSignal.any([signal, AbortSignal.timeout(15000)])});
    if (response.status === 401) location.reload(); // shows the login
    const text = await response.text();
    return {text, parsed: new DOMParser().parseFromString(text, "text/html")};
  }

  async function load({address, push, background, controller}) {
    const target = address();
    if (!target) return;
    const {text, parsed} = await fetchPage(target, controller.signal), page = parsed.getElementById("page");
    if (!page && !background) location.assign(target); // shows the error
    if (!page || background && (dragging || pressed)) throw new Error("not shown");
    const leavesPresent = page.classList.contains("past") && !$("page").classList.contains("past");
    if (!background) setAddress(page.dataset.address, push || leavesPresent);
    $("track")?.toggleAttribute("hx-morph-skip", dragging); // the time line must not move under the pointer
    await htmx.swap({text, select: "#page", target: $("page"), swap: "outerMorph", sourceElement: document.body});
    drawCharts();
  }

  // setAddress waits for a pause, because browsers limit how often a page may change its address.
  function setAddress(address, push) {
    clearTimeout(addressTimer);
    if (push) history.pushState(null, "", address);
    else if (dragging) addressTimer = setTimeout(() => history.replaceState(null, "", address), 100);
    else history.replaceState(null, "", address);
  }

  function refreshIfDue() {
    const mode = $("page").dataset.refresh, age = Date.now() - loadedAt;
    const wait = mode !== "never" && outdated ? refreshGap : lost ? refreshInterval : intervals[mode];
    if (age < wait || loading || dragging || pressed) return;
    outdated = false;
    show(() => location.href, {background: true});
  }

  addEventListener("popstate", () => {
    if (location.pathname + location.search !== $("page").dataset.address) show(() => location.href, {background: true});
  });

  // ---- The connection

  // A browser opens only six connections to a host, so all tabs share one stream of events. A tab opens a stream if no
  // other tab passes events on. If two tabs have one, the tab with the higher rank closes its own.
  const takeOverAfter = 1000, lostAfter = 2200; // the server sends an event every 500 ms
  const tabs = new BroadcastChannel("events"), rank = Math.random();
  let stream = null, heardAt = Date.now(), checkedAt = Date.now(), lost = false;

  function openStream() {
    stream?.close();
    stream = new EventSource("/events");
    stream.openedAt = Date.now();
    stream.onmessage = message => {
      const event = JSON.parse(message.data);
      tabs.postMessage({rank, event});
      receive(event);
    };
  }

  function closeStream() {
    stream?.close();
    stream = null;
  }

  tabs.onmessage = ({data}) => {
    if (data.rank < rank) closeStream();
    receive(data.event);
  };

  function receive(event) {
    heardAt = Date.now();
    outdated ||= event.changed || lost;
    lost = false;
    report(event);
  }

  function report({tone, headline, detail}) {
    const element = $("connection");
    if (element.firstElementChild.textContent === headline && element.className === tone) return;
    element.className = tone;
    element.firstElementChild.textContent = headline;
    element.lastElementChild.textContent = detail;
  }

  setInterval(() => {
    const now = Date.now();
    if (document.hidden) return closeStream(); // the timers of a hidden tab are too slow to serve the others
    if (now - checkedAt > takeOverAfter && !lost) heardAt = Math.max(heardAt, now - takeOverAfter); // the tab was hidden or asleep
    checkedAt = now;
    if (now - heardAt >= takeOverAfter && (!stream || now - stream.openedAt > refreshInterval)) openStream();
    if (now - heardAt > lostAfter && !lost) {
      lost = true;
      report({tone: "bad", headline: `The console has been unreachable since ${utc(heardAt).slice(11)} UTC.`,
        detail: "This page shows the last known state, and updates when the console is back."});
    }
    refreshIfDue();
  }, 100);
  addEventListener("pagehide", closeStream);
  openStream();

  // ---- The time line

  const utc = ms => new Date(ms).toISOString().slice(0, 19).replace("T", " ");
  const shareOf = slider => (slider.value - slider.min) / (slider.max - slider.min);

  // markAt returns the mark within a few pixels of a share of the width. In a cluster of marks, y chooses the lane.
  function markAt(share, y) {
    const width = $("track").clientWidth;
    let best = null, least = Infinity;
    for (const mark of $("marks").children) {
      const shape = mark.lastElementChild, dx = Math.abs(parseFloat(shape.getAttribute("x")) / 100 - share) * width;
      const distance = dx + Math.abs(Math.floor((shape.getAttribute("y") - 1) / 16) - Math.floor(y / 16));
      if (dx <= 4 && distance < least) [best, least] = [mark, distance];
    }
    return best;
  }

  let pointerY = 0;

  function slide(slider) {
    const share = shareOf(slider), address = new URL($("page").dataset.address, location.href);
    const mark = dragging && share > 0 && markAt(share, pointerY);
    for (const id of ["cursor", "future"]) $(id).setAttribute("x", `${100 * share}%`);
    address.searchParams.delete("before");
    if (share === 1 && slider.dataset.open === "true") address.searchParams.delete("at");
    else if (mark) address.searchParams.set("at", new URL(mark.getAttribute("href"), address).searchParams.get("at"));
    else address.searchParams.set("at", new Date(Math.max(slider.value, slider.dataset.oldest)).toISOString());
    show(() => address.href);
  }

  function hint(event) {
    const element = $("hint"), slider = $("moment");
    if (!element) return;
    element.hidden = event.target !== slider || event.pointerType === "touch";
    if (event.target !== slider) return;
    const box = $("track").getBoundingClientRect(), share = Math.max(0, Math.min(1, (event.clientX - box.left) / box.width));
    pointerY = event.clientY - box.top;
    const gap = [...$("gaps").children].find(g => {
      const {left, right} = g.getBoundingClientRect();
      return event.clientX > left - 4 && event.clientX < right + 4;
    });
    const lines = [markAt(share, pointerY)?.firstElementChild.textContent ?? `${utc(+slider.min + share * (slider.max - slider.min))} UTC`];
    const text = lines.concat(gap?.firstElementChild.textContent ?? []).join("\n");
    element.textContent = dragging ? text.split("\n")[0] : text; // the page shows the rest, and must not be covered
    element.style.left = `${Math.max(0, Math.min(box.width - element.offsetWidth, share * box.width - element.offsetWidth / 2))}px`;
  }

  function release() {
    pressed = false;
    if (!dragging) return;
    dragging = false;
    if (!wanted) show(() => $("page").dataset.address); // moves the cursor to the change that is shown
  }

  addEventListener("pointermove", hint);
  document.documentElement.addEventListener("pointerleave", hint);
  addEventListener("pointerdown", event => {
    pressed = event.button === 0 && !event.target.closest("select"); // a refresh could move the target of the click
    dragging = pressed && event.target.id === "moment";
    hint(event);
  });
  for (const type of ["pointerup", "pointercancel", "contextmenu", "blur"]) addEventListener(type, release);
  addEventListener("input", ({target}) => {
    if (target.id === "moment") slide(target);
    if (target.id === "search") suggest(target);
  });

  // ---- Clicks and keys

  addEventListener("click", async event => {
    const link = event.target.closest("a[data-swap]"), button = event.target.closest("button.copy");
    if (button) copy(button);
    if (!link || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    event.preventDefault();
    const {href, hash} = link;
    await show(() => href, {push: true});
    const section = $(hash.slice(1)), top = section?.getBoundingClientRect().top;
    if (top < 0 || top > innerHeight - 150) section.scrollIntoView({block: "nearest"});
  });

  // copy selects the text without the clipboard API, which browsers offer only with TLS or on loopback.
  async function copy(button) {
    const code = button.previousElementSibling;
    try {
      await navigator.clipboard.writeText(code.textContent);
    } catch {
      getSelection().selectAllChildren(code);
      if (!document.execCommand("copy")) return;
    }
    button.classList.add("done");
    $("announcement").textContent = "Copied";
    setTimeout(() => {
      button.classList.remove("done");
      $("announcement").textContent = "";
    }, 1500);
  }

  let steps = 0; // the presses of → minus those of ← that are not shown yet

  function step(direction) {
    steps = Math.max(-5, Math.min(5, steps + direction));
    show(function next() {
      const link = steps && $(steps < 0 ? "earlier" : "later");
      steps = link?.href ? steps - Math.sign(steps) : 0;
      if (steps) wanted = {address: next};
      return link?.href;
    });
  }

  const zoom = key => show(() => document.querySelector(`.zooms [data-key="${key}"]`)?.href);
  const keys = {
    ArrowLeft: () => step(-1),
    ArrowRight: () => step(1),
    ".": () => show(() => $("now")?.href, {push: true}),
    "t": () => $("goto")?.focus(),
    "+": () => zoom("+"),
    "-": () => zoom("-"),
    "/": () => $("search").focus(),
    "?": () => $("keys").togglePopover(),
  };

  addEventListener("keydown", event => {
    const {target} = event, key = target.id === "moment" && {ArrowDown: "ArrowLeft", ArrowUp: "ArrowRight"}[event.key] || event.key;
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    if (target.closest?.(".search")) return searchKey(event);
    if (key === "Escape" && target.id === "goto") target.blur();
    const typing = target.id !== "moment" && target.matches?.("input, select, textarea");
    const scrolling = key?.startsWith("Arrow") && (event.shiftKey || target.matches?.(".scroll, pre") && target.scrollWidth > target.clientWidth);
    if (typing || scrolling || !Object.hasOwn(keys, key)) return;
    event.preventDefault();
    keys[key]();
  });

  // ---- Search

  let searching = new AbortController();

  async function suggest(input) {
    searching.abort();
    searching = new AbortController();
    try {
      const page = input.value.trim() && await fetchPage(`/search?${new URLSearchParams(new FormData(input.form))}`, searching.signal);
      $("suggestions").replaceChildren(...page ? page.parsed.querySelectorAll(".results") : []);
    } catch {
      // A newer request has replaced this one, or #connection reports the fault.
    }
  }

  function searchKey(event) {
    const stops = [$("search"), ...$("suggestions").querySelectorAll("a")], direction = {ArrowDown: 1, ArrowUp: -1}[event.key];
    if (event.key === "Escape") event.target.blur();
    if (!direction) return;
    event.preventDefault();
    stops.at((stops.indexOf(event.target) + direction) % stops.length).focus();
  }

  $("suggestions").addEventListener("mousedown", event => event.preventDefault()); // Safari would close the list before the click

  // ---- Charts

  const plots = new Map(); // by the element that holds the plot
  const resizes = new ResizeObserver(entries => entries.forEach(({target}) => plots.get(target)?.setSize(sizeOf(target))));
  const sizeOf = element => ({width: element.clientWidth, height: 180});
  let uPlotLoaded;

  async function drawCharts() {
    for (const [element, plot] of plots) {
      if (element.isConnected) continue;
      plot.destroy();
      plots.delete(element);
      resizes.unobserve(element);
    }
    if (!document.querySelector("[data-chart]")) return;
    await (uPlotLoaded ??= new Promise(onload => document.head.append(Object.assign(document.createElement("script"), {src: uPlotAddress, onload}))));
    for (const figure of document.querySelectorAll("[data-chart]")) {
      const chart = JSON.parse(figure.dataset.chart), element = figure.lastElementChild, old = plots.get(element);
      const data = [chart.times, ...chart.series.map(s => s.values)];
      if (old?.series.slice(1).map(s => s.label).join() === chart.series.map(s => s.label).join()) {
        old.setData(data);
        continue;
      }
      old?.destroy();
      plots.set(element, new uPlot(plotOptions(chart, element), data, element));
      resizes.observe(element);
    }
  }

  // colour resolves a variable of the style sheet, which a canvas cannot do.
  function colour(name) {
    const probe = $("announcement");
    probe.style.color = `var(${name})`;
    return getComputedStyle(probe).color;
  }

  function quantity(value, unit) {
    const [base, names] = unit.startsWith("bytes") ? [1024, [" B", " KiB", " MiB", " GiB", " TiB"]] : [1000, ["", "k", "M", "G", "T"]];
    const power = unit === "s" ? 0 : Math.max(0, Math.min(4, Math.floor(Math.log(Math.abs(value)) / Math.log(base))));
    return (value / base ** power).toLocaleString("en", {maximumSignificantDigits: 3}) + names[power] + unit.replace("bytes", "");
  }

  function plotOptions(chart, element) {
    const axis = {stroke: () => colour("--soft"), font: `11px ${getComputedStyle(element).fontFamily}`, ticks: {show: false}};
    const last = (plot, series) => plot.data[series].at(-1); // the legend shows the newest value unless the pointer chooses one
    const clock = seconds => utc(1000 * seconds).slice(11);
    const powers = Array.from({length: 50}, (_, i) => 2 ** i);
    return {
      ...sizeOf(element),
      cursor: {y: false, drag: {x: false}},
      legend: {markers: {dash: (_, series) => ["solid", "dashed", "dotted"][(series - 1) % 3]}},
      tzDate: seconds => uPlot.tzDate(new Date(1000 * seconds), "Etc/UTC"),
      scales: {y: {range: (_, low, high) => [Math.min(0, low), high > 0 ? high * 1.1 : 1]}},
      axes: [
        {...axis, size: 26, space: 90, grid: {show: false}, values: (_, ticks, _axis, _space, gap) => ticks.map(t => clock(t).slice(0, gap < 60 ? 8 : 5))},
        {...axis, size: 70, grid: {stroke: () => colour("--line"), width: 1}, values: (_, ticks) => ticks.map(t => quantity(t, chart.unit)),
          ...chart.unit.startsWith("bytes") && {incrs: powers}},
      ],
      series: [
        {label: "Time", value: (plot, value) => `${clock(value ?? last(plot, 0) ?? 0)} UTC`},
        ...chart.series.map((s, i) => ({
          label: s.label, width: 1.5, dash: [[], [5, 3], [2, 2]][i % 3], points: {show: false},
          stroke: () => colour(["--accent", "--soft", "--ink", "--past"][i % 4]),
          fill: i === 0 ? () => colour("--accent").replace(")", ", .08)") : undefined,
          value: (plot, value, series, index) => (value = index == null ? last(plot, series) : value) == null ? "none" : quantity(value, chart.unit),
        })),
      ],
    };
  }

  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => plots.forEach(plot => plot.redraw()));
  drawCharts();
})();
