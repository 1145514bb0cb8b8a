// Caches the page's files, so that it can load offline or while its node is down. The network is tried first.
// Browsers run service workers only in secure contexts: over HTTPS, or on localhost.

const files = ["/list", "/list.css", "/client.js"];

addEventListener("install", (event) => event.waitUntil(caches.open("list").then((cache) => cache.addAll(files))));

addEventListener("fetch", (event) => {
  const { origin, pathname } = new URL(event.request.url);
  if (origin === location.origin && files.includes(pathname)) {
    event.respondWith(answer(pathname));
  }
});

/** @param {string} path */
async function answer(path) {
  const cache = await caches.open("list");
  try {
    const fresh = await fetch(path, { cache: "no-cache", signal: AbortSignal.timeout(3000) });
    await cache.put(path, fresh.clone());
    return fresh;
  } catch {
    return (await cache.match(path)) ?? Response.error();
  }
}
