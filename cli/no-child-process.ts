// An empty stub that replaces commander's import of node:child_process, to speed up startup. See build.mjs.
export default {}
