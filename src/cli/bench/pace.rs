//! When operations begin: in a closed loop, or at a fixed rate.

use std::io;
use std::time::{Duration, Instant};

use super::gate::Window;

/// When one client begins its operations.
#[derive(Debug)]
pub(super) enum Arrivals {
    /// As soon as the previous one has finished.
    Closed,
    /// At scheduled times, whatever the server does.
    Open(Schedule),
}

/// Ticks at equal intervals.
#[derive(Debug)]
pub(super) struct Schedule {
    next: Instant,
    step: Duration,
    /// `None` uses the timers of the runtime.
    timer: Option<Timer>,
}

impl Arrivals {
    /// The pace of client `index`. All `clients` together begin `rate` operations per second, evenly spread. Without a
    /// rate, each runs in a closed loop.
    ///
    /// # Errors
    /// When the system has no more timers.
    pub(super) fn new(rate: Option<f64>, index: usize, clients: usize, opened: Instant) -> io::Result<Self> {
        let mut pace = Self::coarse(rate, index, clients, opened)?;
        if let Self::Open(schedule) = &mut pace {
            schedule.timer = Some(Timer::new()?);
        }
        Ok(pace)
    }

    /// A pace that uses the runtime's timers, for thousands of clients. A tick may be two milliseconds late, but takes no
    /// system call and no file descriptor.
    ///
    /// # Errors
    /// When there are more than `u32::MAX` clients.
    pub(super) fn coarse(rate: Option<f64>, index: usize, clients: usize, opened: Instant) -> io::Result<Self> {
        let Some(rate) = rate else { return Ok(Self::Closed) };
        let between_clients = Duration::from_secs_f64(1.0 / rate);
        let index = u32::try_from(index);
        let clients = u32::try_from(clients);
        let (Ok(index), Ok(clients)) = (index, clients) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        Ok(Self::Open(Schedule {
            next: opened + between_clients * index,
            step: between_clients * clients,
            timer: None,
        }))
    }

    /// Waits for the next scheduled time, and returns it.
    ///
    /// # Errors
    /// When the system's timer fails.
    pub(super) async fn tick(&mut self) -> io::Result<Instant> {
        let schedule = match self {
            Self::Closed => return Ok(Instant::now()),
            Self::Open(schedule) => schedule,
        };
        let tick = schedule.next;
        schedule.next += schedule.step;
        let wait = tick.saturating_duration_since(Instant::now());
        if !wait.is_zero() {
            match &schedule.timer {
                Some(timer) => timer.sleep(wait).await?,
                None => tokio::time::sleep_until(tick.into()).await,
            }
        }
        Ok(tick)
    }

    /// How many measured operations are scheduled from `tick` on. They were not sent because the server was too slow.
    pub(super) fn left(&self, tick: Instant, window: &Window) -> u64 {
        let (Self::Open(schedule), Some(until)) = (self, window.until) else {
            return 0;
        };
        let time = until.saturating_duration_since(tick.max(window.from));
        u64::try_from(time.as_nanos().div_ceil(schedule.step.as_nanos().max(1))).unwrap_or(u64::MAX)
    }
}

/// A timer of the operating system. The runtime's timers are up to two milliseconds late, which would count as latency.
#[cfg(target_os = "linux")]
#[derive(Debug)]
struct Timer(tokio::io::unix::AsyncFd<rustix::fd::OwnedFd>);

#[cfg(target_os = "linux")]
impl Timer {
    #[allow(
        deprecated,
        reason = "what replaces it is unsafe, for types that could close or change their descriptor; this one does not"
    )]
    fn new() -> io::Result<Self> {
        use rustix::time::{TimerfdClockId, TimerfdFlags, timerfd_create};

        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        Ok(Self(tokio::io::unix::AsyncFd::new(timer)?))
    }

    async fn sleep(&self, time: Duration) -> io::Result<()> {
        use rustix::time::{Itimerspec, TimerfdTimerFlags, Timespec, timerfd_settime};

        let once = Itimerspec {
            it_interval: Timespec::default(),
            it_value: Timespec::try_from(time).map_err(|_| io::ErrorKind::InvalidInput)?,
        };
        timerfd_settime(self.0.get_ref(), TimerfdTimerFlags::empty(), &once)?;
        loop {
            let mut guard = self.0.readable().await?;
            let read = guard.try_io(|timer| Ok(rustix::io::read(timer.get_ref(), &mut [0_u8; 8])?));
            if let Ok(read) = read {
                return read.map(|_| ());
            }
        }
    }
}

#[cfg(not(target_os = "linux"))]
#[derive(Debug)]
struct Timer;

#[cfg(not(target_os = "linux"))]
impl Timer {
    fn new() -> io::Result<Self> {
        Ok(Self)
    }

    async fn sleep(&self, time: Duration) -> io::Result<()> {
        tokio::time::sleep(time).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tick_keeps_schedule_for_late_client() {
        let opened = Instant::now();
        // 3 clients with 300 operations per second in total: each begins one every 10 ms, this one from 3.3 ms on.
        let mut pace = Arrivals::new(Some(300.0), 1, 3, opened).unwrap();
        let first = pace.tick().await.unwrap();
        assert!(Instant::now() >= first);
        assert!((first - opened).abs_diff(Duration::from_micros(3333)) < Duration::from_micros(1));
        tokio::time::sleep(Duration::from_millis(50)).await;
        let late = Instant::now();
        let second = pace.tick().await.unwrap();
        assert!((second - first).abs_diff(Duration::from_millis(10)) < Duration::from_micros(1));
        assert!(second < late, "a turn that has passed is still one");
    }

    #[tokio::test]
    async fn missed_ticks_are_counted() {
        let opened = Instant::now();
        let pace = Arrivals::new(Some(10.0), 0, 1, opened).unwrap();
        let window = Window {
            opened,
            from: opened + Duration::from_secs(1),
            until: Some(opened + Duration::from_secs(3)),
        };
        assert_eq!(pace.left(opened, &window), 20);
        assert_eq!(pace.left(opened + Duration::from_millis(2900), &window), 1);
        assert_eq!(pace.left(opened + Duration::from_secs(3), &window), 0);
        assert_eq!(Arrivals::Closed.left(opened, &window), 0);
    }
}
