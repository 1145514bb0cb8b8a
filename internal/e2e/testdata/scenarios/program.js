// The program that uses /client.js in TestClientScenarios. It defines two functions for the test to call.
(async () => {
  const { open } = await import("/client.js");
  const news = await open("pages/news");
  const changes = await open("pages/changes");

  globalThis.beginChange = (size) => changes.add({ text: "v".repeat(size) });

  // An insertion that is applied twice meets its own entry, and is reported as a conflict.
  const conflicts = () => changes.lost.map((loss) => `an edit had the conflict "${loss.why}"`).join(", ");
  globalThis.report = () => ({
    Watches: { document: { Size: news.entries[0]?.text.length ?? 0, Fresh: news.state !== "offline" } },
    Changes: changes.entries.length - changes.unsaved.length,
    Error: news.error || changes.error || conflicts(),
  });
  return true;
})()
