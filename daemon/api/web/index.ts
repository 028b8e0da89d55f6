// The web page's server (--web). It serves the built page and forwards an allowlist of routes to the API: reads, and
// submissions of signed statements. A user who cannot open the API socket gets nothing that an app wrote or was given.
// Most of it is loaded on the first request, because most daemons never get one.
export { DEFAULT_WEB, serveWeb, type Web } from './web.ts'
