//! The entries of one group: a single leaf, or a B+ tree once they outgrow it.
//!
//! Sparse nodes shrink and empty ones are removed, so nodes need not be merged.

use std::cell::Cell;
use std::hint::black_box;
use std::mem;

use super::Kind;
use super::leaf::{Full, LABEL_BYTES_MAX, Leaf};
use super::pool::Pool;
use crate::key::Separator;

const CHILDREN_MAX: usize = 64;

pub(super) enum Tree {
    /// The leaf's label is the group's key, so a lookup follows a single pointer.
    Small(Leaf),
    Large(Box<Root>),
}

pub(super) struct Root {
    group_key: Box<[u8]>,
    node: Node,
}

enum Node {
    Leaf(Leaf),
    Branch(Box<Branch>),
}

struct Branch {
    /// Separator `i` is the lower bound of child `i + 1`.
    separators: Vec<Separator>,
    children: Vec<Node>,
    /// The separator before the child that the last search by bisection found. It may be outdated.
    recent: Cell<usize>,
}

/// The outcome of one attempt to put an entry. After a split, the next starts at the root.
enum Attempt {
    Done(Option<Kind>),
    Split(Separator, Node),
    Retry,
}

impl Default for Tree {
    fn default() -> Tree {
        Tree::Small(Leaf::default())
    }
}

impl Tree {
    pub(super) fn new(group_key: &[u8], key: &[u8], value: Option<&[u8]>, pool: &mut Pool) -> Tree {
        let mut tree = if group_key.len() <= LABEL_BYTES_MAX {
            Tree::Small(Leaf::for_entry(group_key, key, value, pool))
        } else {
            Tree::large(group_key.into(), Leaf::for_entry(&[], key, value, pool), pool)
        };
        tree.put(key, value, pool);
        tree
    }

    fn large(group_key: Box<[u8]>, leaf: Leaf, pool: &mut Pool) -> Tree {
        let root = Root { group_key, node: Node::Leaf(leaf) };
        pool.resized(0, root.bytes());
        Tree::Large(Box::new(root))
    }

    /// Frees an empty tree.
    pub(super) fn release(self, pool: &mut Pool) {
        match self {
            Tree::Small(leaf) => leaf.release(pool),
            Tree::Large(root) => {
                pool.resized(root.bytes(), 0);
                root.node.release(pool);
            }
        }
    }

    #[inline]
    pub(super) fn group_key(&self) -> &[u8] {
        match self {
            Tree::Small(leaf) => leaf.label(),
            Tree::Large(root) => &root.group_key,
        }
    }

    #[inline]
    pub(super) fn touch(&self) -> u8 {
        if let Tree::Small(leaf) = self { leaf.touch() } else { 0 }
    }

    #[inline]
    pub(super) fn root(&self) -> Option<&Root> {
        if let Tree::Large(root) = self { Some(root) } else { None }
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            Tree::Small(leaf) => leaf.len() == 0,
            Tree::Large(root) => root.node.is_empty(),
        }
    }

    #[inline]
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        let mut node = match self {
            Tree::Small(leaf) => return leaf.get(key),
            Tree::Large(root) => &root.node,
        };
        loop {
            match node {
                Node::Leaf(leaf) => return leaf.get(key),
                Node::Branch(branch) => node = &branch.children[branch.child_for(key)],
            }
        }
    }

    #[inline]
    pub(super) fn visit<E>(
        &self,
        from: &[u8],
        visitor: &mut impl FnMut(&[u8], Option<&[u8]>) -> Result<(), E>,
    ) -> Result<(), E> {
        match self {
            Tree::Small(leaf) => leaf.visit(from, visitor),
            Tree::Large(root) => root.node.visit(from, visitor),
        }
    }

    pub(super) fn put(&mut self, key: &[u8], value: Option<&[u8]>, pool: &mut Pool) -> Option<Kind> {
        loop {
            match self {
                Tree::Small(leaf) => match leaf.put(key, value, pool) {
                    Ok(replaced) => return replaced,
                    Err(Full) => {
                        let leaf = mem::take(leaf);
                        *self = Tree::large(leaf.label().into(), leaf, pool);
                    }
                },
                Tree::Large(root) => match root.node.put(key, value, true, pool) {
                    Attempt::Done(replaced) => return replaced,
                    Attempt::Split(separator, upper) => root.grow(separator, upper, pool),
                    Attempt::Retry => {}
                },
            }
        }
    }

    pub(super) fn remove(&mut self, key: &[u8], also: &mut impl FnMut(&[u8]) -> bool, pool: &mut Pool) -> Option<Kind> {
        match self {
            Tree::Small(leaf) => leaf.remove(key, also, pool),
            Tree::Large(root) => root.node.remove(key, also, pool),
        }
    }
}

impl Root {
    /// Loads the nodes at both ends of some trees into the CPU's cache, one level of all at a time.
    pub(super) fn prefetch(roots: &[Option<&Root>]) {
        let roots = roots.iter().flatten();
        black_box(roots.clone().fold(0, |sum, root| sum ^ root.group_key.len()));
        black_box(roots.clone().filter_map(|root| root.group_key.first()).fold(0_u8, |sum, byte| sum ^ byte));
        let branches = roots.filter_map(|root| if let Node::Branch(branch) = &root.node { Some(branch) } else { None });
        black_box(branches.clone().filter_map(|it| it.separators.last()).fold(0, |sum, it| sum ^ it.key().len()));
        let ends = branches.flat_map(|branch| [branch.children.first(), branch.children.last()]).flatten();
        black_box(ends.fold(0, |sum, node| if let Node::Leaf(leaf) = node { sum ^ leaf.touch() } else { sum }));
    }

    fn bytes(&self) -> usize {
        size_of::<Root>() + self.group_key.len().next_multiple_of(16)
    }

    fn grow(&mut self, separator: Separator, upper: Node, pool: &mut Pool) {
        let lower = mem::replace(&mut self.node, Node::Leaf(Leaf::default()));
        self.node = Node::branch(vec![separator], vec![lower, upper], pool);
    }
}

impl Node {
    fn branch(separators: Vec<Separator>, children: Vec<Node>, pool: &mut Pool) -> Node {
        let branch = Branch { separators, children, recent: Cell::new(0) };
        pool.resized(0, branch.bytes());
        Node::Branch(Box::new(branch))
    }

    /// A branch has at least two children, and none is empty.
    fn is_empty(&self) -> bool {
        matches!(self, Node::Leaf(leaf) if leaf.len() == 0)
    }

    /// Frees a node without entries or children.
    fn release(self, pool: &mut Pool) {
        match self {
            Node::Leaf(leaf) => leaf.release(pool),
            Node::Branch(branch) => pool.resized(branch.bytes(), 0),
        }
    }

    fn visit<E>(&self, from: &[u8], visitor: &mut impl FnMut(&[u8], Option<&[u8]>) -> Result<(), E>) -> Result<(), E> {
        match self {
            Node::Leaf(leaf) => leaf.visit(from, visitor),
            Node::Branch(branch) => {
                let first = branch.child_for(from);
                branch.children[first].visit(from, visitor)?;
                branch.children[first + 1..].iter().try_for_each(|child| child.visit(&[], visitor))
            }
        }
    }

    fn put(&mut self, key: &[u8], value: Option<&[u8]>, is_last: bool, pool: &mut Pool) -> Attempt {
        match self {
            Node::Leaf(leaf) => match leaf.put(key, value, pool) {
                Ok(replaced) => Attempt::Done(replaced),
                Err(Full) => {
                    let (separator, upper) = leaf.split(key, is_last, pool);
                    pool.resized(0, separator.heap_bytes());
                    Attempt::Split(separator, Node::Leaf(upper))
                }
            },
            Node::Branch(branch) => {
                let index = branch.child_for(key);
                let is_last = is_last && index == branch.separators.len();
                match branch.children[index].put(key, value, is_last, pool) {
                    Attempt::Split(separator, upper) => branch.insert_after(index, separator, upper, pool),
                    attempt => attempt,
                }
            }
        }
    }

    fn remove(&mut self, key: &[u8], also: &mut impl FnMut(&[u8]) -> bool, pool: &mut Pool) -> Option<Kind> {
        let branch = match self {
            Node::Leaf(leaf) => return leaf.remove(key, also, pool),
            Node::Branch(branch) => branch,
        };
        let index = branch.child_for(key);
        let removed = branch.children[index].remove(key, also, pool);
        if branch.children[index].is_empty() {
            branch.remove_child(index, pool);
            if branch.children.len() == 1 {
                let child = branch.children.remove(0);
                mem::replace(self, child).release(pool);
            }
        }
        removed
    }
}

impl Branch {
    /// Excludes the children and the separators' keys.
    fn bytes(&self) -> usize {
        size_of::<Branch>()
            + self.separators.capacity() * size_of::<Separator>()
            + self.children.capacity() * size_of::<Node>()
    }

    /// Tries both ends first, where queues are used, and then the recent child. Any other leaf is
    /// probably cold.
    #[inline]
    fn child_for(&self, key: &[u8]) -> usize {
        match &self.separators[..] {
            [.., last] if last.is_at_most(key) => self.separators.len(),
            [first, ..] if !first.is_at_most(key) => 0,
            separators => {
                if let Some([lower, upper, ..]) = separators.get(self.recent.get()..)
                    && lower.is_at_most(key) != upper.is_at_most(key)
                {
                    return self.recent.get() + 1;
                }
                let index = separators.partition_point(|separator| separator.is_at_most(key));
                self.recent.set(index.saturating_sub(1));
                if let Node::Leaf(leaf) = &self.children[index] {
                    leaf.prefetch();
                }
                index
            }
        }
    }

    fn insert_after(&mut self, index: usize, separator: Separator, child: Node, pool: &mut Pool) -> Attempt {
        let old_bytes = self.bytes();
        self.separators.insert(index, separator);
        self.children.insert(index + 1, child);
        let mut attempt = Attempt::Retry;
        if self.children.len() == CHILDREN_MAX {
            let middle = CHILDREN_MAX / 2;
            let upper = Node::branch(self.separators.split_off(middle), self.children.split_off(middle), pool);
            attempt = Attempt::Split(self.separators.remove(middle - 1), upper);
        }
        pool.resized(old_bytes, self.bytes());
        attempt
    }

    fn remove_child(&mut self, index: usize, pool: &mut Pool) {
        let old_bytes = self.bytes() + self.separators.remove(index.saturating_sub(1)).heap_bytes();
        self.children.remove(index).release(pool);
        if self.children.len() * 4 < self.children.capacity() {
            self.separators.shrink_to(self.children.len() * 2);
            self.children.shrink_to(self.children.len() * 2);
        }
        pool.resized(old_bytes, self.bytes());
    }
}
