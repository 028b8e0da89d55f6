// `fleetd agent`: reads the flags and JSON files of `serf agent`, and translates them into fleetd's settings.
// Every problem is reported at once. No message quotes a key, a token or the text of a file, which may hold them.
export { type AgentConfig, loadAgentConfig } from './load.ts'
