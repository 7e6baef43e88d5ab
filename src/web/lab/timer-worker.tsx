// Timers in a worker. Browsers throttle timers in background tabs but not in workers, and members
// must keep running in the background.
addEventListener('message', ({ data }: MessageEvent<{ readonly number: number; readonly ms: number }>) => {
  setTimeout(() => postMessage(data.number), data.ms);
});
