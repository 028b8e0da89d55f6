// Stands in for node:child_process where commander imports it, which would slow every command's start; see build.mjs.
export {}
