// `fleetd agent`: reads the flags and JSON files of `serf agent`, and translates them into fleetd's settings. All
// problems are reported together. Messages never quote encryption keys, tokens or raw file content.
export { type AgentConfig, loadAgentConfig } from './load.ts'
