//! Fairness, isolation and cancellation.

use std::sync::mpsc;

use leat_state::Backend;

use super::queue::FairQueue;
use super::*;
use crate::account::MemoryPool;

fn account() -> Arc<Account> {
    MemoryPool::new(1 << 40, Backend::in_memory(1 << 20), 1 << 20).query()
}

#[test]
fn shares_depend_neither_on_the_number_of_tasks_nor_on_their_slices_nor_on_the_past() {
    let run = |queue: &mut FairQueue<u64>| {
        let mut used_ms = [0; 3];
        while used_ms.iter().sum::<u64>() < 3000 {
            let (key, ms) = queue.pop(Priority::Normal).unwrap();
            queue.push(key, Priority::Normal, ms);
            queue.finish(key, Priority::Normal, Duration::from_millis(ms));
            used_ms[key] += ms;
        }
        used_ms
    };
    let mut queue = FairQueue::new(1);
    (0..100).for_each(|_| queue.push(0, Priority::Normal, 4));
    assert_eq!(run(&mut queue), [3000, 0, 0]);
    queue.push(1, Priority::Normal, 1);
    queue.push(2, Priority::Normal, 50);
    let used_ms = run(&mut queue);
    assert!(used_ms.iter().all(|ms| (950..=1050).contains(ms)), "{used_ms:?}");
}

#[tokio::test]
async fn an_account_whose_slices_do_not_end_blocks_no_other_and_can_be_cancelled() {
    let (scheduler, stuck) = (Scheduler::new(1), account());
    let _threads = scheduler.start().unwrap();
    let start = |_| {
        let (release, released) = mpsc::channel::<()>();
        (release, scheduler.spawn(&stuck, Priority::Normal, move || released.recv().is_ok()))
    };
    let (releases, results): (Vec<_>, Vec<_>) = (0..4).map(start).unzip();
    assert_eq!(scheduler.run(&account(), Priority::Normal, || 7).await, Ok(7));
    stuck.cancel("enough");
    drop(releases);
    for result in results.into_iter().skip(1) {
        assert_eq!(result.await.unwrap(), Err(Interrupted::Cancelled("enough".to_owned())));
    }
}

#[tokio::test]
async fn an_account_can_use_all_cores_and_still_blocks_no_other() {
    let (scheduler, busy, barrier) = (Scheduler::new(2), account(), Arc::new(std::sync::Barrier::new(3)));
    let _threads = scheduler.start().unwrap();
    let results = [&busy, &busy, &account()].map(|account| {
        let barrier = barrier.clone();
        scheduler.spawn(account, Priority::Normal, move || barrier.wait())
    });
    for result in results {
        assert!(result.await.unwrap().is_ok());
    }
}

#[tokio::test]
async fn a_panic_fails_only_its_slice() {
    let (scheduler, account) = (Scheduler::new(1), account());
    let threads = scheduler.start().unwrap();
    for priority in [Priority::Normal, Priority::Normal, Priority::Background] {
        let result = scheduler.run::<()>(&account, priority, || panic!("on purpose")).await;
        assert_eq!(result, Err(Interrupted::Panicked("on purpose".to_owned())));
        assert_eq!(scheduler.run(&account, priority, || 7).await, Ok(7));
    }
    assert!(!account.cpu_time().is_zero());
    drop(threads);
    assert_eq!(scheduler.run(&account, Priority::Normal, || 7).await, Err(Interrupted::Stopping));
}
