// The web page's server (--web). It serves the built page and forwards an allowlist of routes to the API: reads, and
// submissions of signed statements. App output and settings are hidden from users who cannot open the API socket. Most
// of the server is loaded on the first request, because most daemons never get one.
export { serveWeb, type Web } from './web.ts'
