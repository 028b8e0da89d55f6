// The web page's server (--web). It serves the built page and forwards an allowlist of routes to the API: reads, and
// submissions of signed statements. Most of it is loaded on the first request, because most daemons never get one.
export { DEFAULT_WEB, serveWeb, type Web } from './web.ts'
