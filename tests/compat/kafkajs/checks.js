// Prints one line per check and a total, and exits with a non-zero status on any failure.
'use strict'

let passed = 0
let failed = 0

async function check(name, body) {
  let timer
  const timeout = new Promise((_, reject) => { timer = setTimeout(() => reject(new Error('no response in 60 s')), 60_000) })
  try {
    await Promise.race([body(), timeout])
    passed++
    console.log(`ok   ${name}`)
  } catch (error) {
    failed++
    console.log(`FAIL ${name}: ${`${error.name}: ${error.message}`.replaceAll('\n', ' ').slice(0, 400)}`)
  } finally {
    clearTimeout(timer)
  }
}

// The runner installs console/test/harness/eventually.js under this name.
const eventually = async (description, condition) =>
  (await import('./eventually.mjs')).eventually(async () => Boolean(await condition()), { description, retryErrors: false })

function finish() {
  console.log(`${passed} passed, ${failed} failed`)
  process.exit(failed === 0 ? 0 : 1)
}

module.exports = { check, eventually, finish }
